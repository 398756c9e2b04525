// Package cronmail mails the output of a job through sendmail, as Debian's cron does.
//
// A mail has cron's sender and subject, so that existing filters still match. It differs from cron's mail in these ways:
//
//   - A run that fails without output is mailed too.
//   - Long output is shortened in the middle.
//   - The secrets of access tokens are removed, and the headers do not list the job's environment.
//
// The package uses neither the cluster nor a shell.
package cronmail
