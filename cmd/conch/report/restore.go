package report

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// maxListedTokens limits how many of a cell's access tokens are listed after a restore.
const maxListedTokens = 20

// Restored says what was restored, and what to do next.
func (p *Printer) Restored(r coordinator.Restored, b *coordinator.Backup, cfg coordinator.RestoreConfig) error {
	longestHold := b.LongestHold
	for _, c := range r.RestoredCells {
		longestHold = max(longestHold, c.LongestHold)
	}
	if p.JSON {
		return p.WriteJSON(struct {
			coordinator.Restored
			DataDir           string    `json:"data_dir"`
			Peer              string    `json:"peer"`
			BackupTime        time.Time `json:"backup_time"`
			LongestHoldMillis int64     `json:"longest_hold_ms"`
		}{r, cfg.DataDir, cfg.Peer, b.Time, longestHold.Milliseconds()})
	}
	lines := []string{
		"restored " + Escape(cfg.DataDir) + " from the backup of " + b.Time.In(p.Zone).Format(time.RFC3339) +
			" with " + Count(r.Keys, "key"),
		"new tokens are above " + strconv.FormatUint(r.Token, 10),
	}
	for _, c := range r.RestoredCells {
		placement := "the voting nodes"
		if len(c.On) > 0 {
			placement = Escape(strings.Join(c.On, ", "))
		}
		lines = append(lines, fmt.Sprintf("restored cell %s, which belongs on %s; its new tokens are above %d", c.Name, placement, c.Token))
	}
	lines = append(lines, "", "Next:")
	for i, step := range restoreSteps(r, cfg, longestHold) {
		lines = append(lines, fmt.Sprintf("%d. %s", i+1, strings.Join(step, "\n   ")))
	}
	jobs := skipJobCommands(coordinator.DefaultCell, r.DueJobs)
	for _, c := range r.RestoredCells {
		jobs = append(jobs, skipJobCommands(c.Name, c.DueJobs)...)
	}
	return p.Line("%s%s", strings.Join(lines, "\n"), dueJobsWarning(jobs))
}

// dueJobsAdvice introduces the result of skipJobCommands.
const dueJobsAdvice = "These jobs may have run in their current period, so they alert and wait for their next period.\n" +
	"If a job has not run, run it by hand. If it has succeeded, end its alert:"

// dueJobsWarning returns a paragraph that ends with the result of skipJobCommands, or "" if no job is due.
func dueJobsWarning(commands []string) string {
	if len(commands) == 0 {
		return ""
	}
	return "\n\n" + dueJobsAdvice + "\n" + strings.Join(commands, "\n")
}

// skipJobCommands returns for each job an indented command that records its current period as done.
func skipJobCommands(cell string, jobs []string) (commands []string) {
	conch := "conch"
	if cell != coordinator.DefaultCell {
		conch = shellcmd.Format("conch --cell=%s", cell)
	}
	for _, job := range jobs {
		commands = append(commands, "   "+conch+" once run "+shellcmd.Quote(job)+" -- true")
	}
	return commands
}

// restoreSteps returns what the operator does after a restore, as the lines of each step.
func restoreSteps(r coordinator.Restored, cfg coordinator.RestoreConfig, longestHold time.Duration) [][]string {
	serve := shellcmd.Format("conch serve --name=%s", r.Name)
	if r.Cluster != "conch" {
		serve += " --cluster " + shellcmd.Quote(r.Cluster)
	}
	steps := [][]string{
		{"Stop all nodes of the old cluster."},
		holdersStep("This node", longestHold),
		{
			"Start this node with the saved cluster secret: sudo conch join HOST...",
			"Without a secret: " + serve + " " + shellcmd.Format("--data-dir=%s --listen-peer=%s …", cfg.DataDir, cfg.Peer),
		},
		{
			"Empty the data directories of the other nodes, and run the same conch join there.",
			"Without a secret, start them with --join, and add each: conch members add NAME HOST:PORT",
			"Do not restore the backup on them: each restore creates a separate cluster, which would grant the same locks.",
		},
	}
	add := []string{"Use the old names of the nodes, so that each cell returns to its nodes:"}
	for _, n := range r.FormerNodes {
		if n.Name != r.Name && n.Learner {
			add = append(add, shellcmd.Format("conch members add --learner %s HOST:PORT", n.Name))
		} else if n.Name != r.Name {
			add = append(add, shellcmd.Format("conch members add %s HOST:PORT", n.Name))
		}
	}
	if len(add) > 1 {
		steps[len(steps)-1] = append(steps[len(steps)-1], add...)
	}
	if len(r.OmittedCells) > 0 {
		steps = append(steps, []string{
			"These cells were not restored: " + strings.Join(r.OmittedCells, ", ") + ".",
			"Restore each from a backup that contains it: conch cells create NAME --from FILE",
		})
	}
	steps = append(steps, credentialSteps(coordinator.RestoredCell{
		Name: coordinator.DefaultCell, Authenticates: r.Judges, AccessTokens: r.AccessTokens, LaterBackup: r.LaterBackup,
	}, cfg)...)
	for _, c := range r.RestoredCells {
		if cfg.Administrator != nil && c.Authenticates {
			steps = append(steps, []string{
				"Cell " + c.Name + " has no valid credentials. Issue one: " + shellcmd.Format("conch cells admin %s --out=FILE", c.Name),
			})
		}
		steps = append(steps, credentialSteps(c, cfg)...)
	}
	return steps
}

// holdersStep returns the instruction to wait for lock holders that the restored node or cell does not know about.
func holdersStep(subject string, longestHold time.Duration) []string {
	hold := ""
	if longestHold > 0 {
		hold = " (in the restored data, at most " + Duration(longestHold) + ")"
	}
	return []string{
		fmt.Sprintf("%s serves no client for its first %v, so that old lock holders can stop. Wait for holders",
			subject, coordinator.RestoreWait),
		"whose TTL plus lock delay is longer" + hold + ".",
	}
}

// credentialSteps warns of the credentials and identities that a restored cell accepts again.
func credentialSteps(c coordinator.RestoredCell, cfg coordinator.RestoreConfig) (steps [][]string) {
	conch, in := "conch", ""
	if c.Name != coordinator.DefaultCell {
		conch, in = shellcmd.Format("conch --cell=%s", c.Name), " in cell "+c.Name
	}
	newest := "the backup"
	if later := c.LaterBackup; later != nil {
		newest = "the backup " + Escape(later.File)
		if len(later.Withdrawn) > 0 {
			steps = append(steps, withdrawnStep(c.Name, in, later))
		}
	}
	if c.Authenticates {
		step := []string{
			"Identities that were blocked" + in + " after " + newest + ", such as those of client certificates, are accepted again.",
			"Block them with " + conch + " auth identity block NAME, or restore with --block NAME to reject them from the start.",
		}
		if cfg.Administrator == nil {
			step = append(step,
				"Credentials that were revoked after that backup are valid again, unless you restore with --revoke-credentials FILE.")
		}
		steps = append(steps, step)
	}
	if list := c.AccessTokens; len(list) > 0 {
		step := []string{"These access tokens are valid" + in + ". Revoke any that you had revoked after " + newest + ":"}
		for _, t := range list[:min(len(list), maxListedTokens)] {
			step = append(step, conch+" "+shellcmd.Format("auth credential revoke %s", t.ID)+"   # "+Escape(t.Identity))
		}
		if more := len(list) - maxListedTokens; more > 0 {
			step = append(step, fmt.Sprintf("and %d more: %s auth credential ls", more, conch))
		}
		steps = append(steps, step)
	}
	return steps
}

// withdrawnStep lists what a restore has taken over from a later backup. in names the cell, or is empty.
func withdrawnStep(cell, in string, later *coordinator.LaterBackup) []string {
	step := []string{
		"The restore has kept these revocations" + in + " from the later backup " + Escape(later.File) + ".",
		"If they are part of the damage, restore again with --ignore-later-backups. Roles and other grants are as in your backup.",
	}
	for _, change := range later.Withdrawn {
		step = append(step, "- "+Escape(change))
	}
	if later.RemovesAdministrators {
		remedy := shellcmd.Format("conch cells admin %s --out=FILE", cell)
		if cell == coordinator.DefaultCell {
			remedy = "conch auth reset --data-dir DIR --out FILE"
		}
		step = append(step, "No administrator's credential remains. Use the cluster secret, or issue a new token: "+remedy)
	}
	return step
}

// RestoredCellWarnings returns the warnings of [Printer.Restored] for a cell that was created from a backup, as lines.
func RestoredCellWarnings(c coordinator.RestoredCell, b *coordinator.Backup, cfg coordinator.RestoreConfig, now time.Time) []string {
	lines := []string{strings.Join(holdersStep("Cell "+c.Name, c.LongestHold), " ")}
	if b.Stale {
		lines = append(lines, "The backup was saved without a leader, and may lack the latest writes.")
	}
	if ahead := b.Time.Sub(now); ahead > time.Minute && cfg.Above == 0 {
		lines = append(lines, "The clock is behind the backup by "+Duration(ahead)+
			", and new fencing tokens depend on the clock. If a resource rejects them, restore again with --above TOKEN.")
	}
	if len(c.DueJobs) > 0 {
		lines = append(lines, strings.ReplaceAll(dueJobsAdvice, "\n", " "))
		lines = append(lines, skipJobCommands(c.Name, c.DueJobs)...)
	}
	return append(lines, slices.Concat(credentialSteps(c, cfg)...)...)
}
