package jobs

import (
	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
)

const (
	prefixOutputFlag = "prefix-output"
	// cronPrefixOutputFlag is the hidden flag of conch once with which conch cron passes prefixOutputFlag on.
	cronPrefixOutputFlag = "cron-prefix-output"
)

// addPrefixOutputFlag adds --prefix-output to conch cron.
func addPrefixOutputFlag(cron *cobra.Command) {
	cron.Flags().Bool(prefixOutputFlag, false, `write "NAME | " before each line of a job's output, and split lines longer than 4 KiB`)
}

// addCronOutputFlag adds the hidden counterpart of --prefix-output to conch once.
func addCronOutputFlag(call *cobra.Command) {
	call.Flags().Bool(cronPrefixOutputFlag, false, "set by conch cron")
	call.Flags().Lookup(cronPrefixOutputFlag).Hidden = true
}

// cronOutputArgs returns the arguments that pass the output options of conch cron on to a call.
func cronOutputArgs(cron *cobra.Command) []string {
	if hasPrefix, _ := cron.Flags().GetBool(prefixOutputFlag); hasPrefix {
		return []string{"--" + cronPrefixOutputFlag}
	}
	return nil
}

// cronOutput returns the output options of a call that conch cron has started. As in cron, the job can open /dev/stderr.
func cronOutput(call *cobra.Command, job string) child.Output {
	output := child.Output{Reopenable: true}
	if hasPrefix, _ := call.Flags().GetBool(cronPrefixOutputFlag); hasPrefix {
		output.Prefix = report.Escape(job) + " | "
	}
	return output
}
