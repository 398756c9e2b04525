// Package auth implements the commands for authentication and access control: conch auth, audit, login, logout and certs.
package auth
