package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// TestReference checks that docs/commands.md matches the commands. With -update it generates the page.
func TestReference(t *testing.T) {
	root := newRootCommand(&app.App{})
	var page reference
	page.block("# Command reference")
	page.block("<!-- Generated from the commands: go test ./cmd/conch/cli -run TestReference -update -->")
	page.block("This page has the same text as `conch COMMAND --help --long`. See also the [exit codes](#exit-codes) and the\n[global flags](#global-flags).")
	for _, group := range root.Groups() {
		page.block("**" + strings.TrimSuffix(group.Title, ":") + "**")
		page.commands(root, group.ID)
	}
	page.block("## Conventions")
	page.description(strings.TrimSuffix(root.Long, app.ExitCodesHelp()))
	page.block("## Exit codes")
	var rows []string
	for _, e := range app.ExitCodes {
		rows = append(rows, e.Code+" | "+markdown(e.Meaning))
	}
	page.table("exit code | meaning", rows)
	page.block("## Global flags")
	page.flags(root.PersistentFlags())
	for _, group := range root.Groups() {
		for _, c := range root.Commands() {
			if c.GroupID == group.ID {
				page.command(c, "##")
			}
		}
	}
	goldenFile(t, "../../../docs/commands.md", strings.Join(page.blocks, "\n\n")+"\n")
}

// reference is the Markdown of the command reference, as a list of paragraphs, tables and code blocks.
type reference struct{ blocks []string }

func (r *reference) block(text string) { r.blocks = append(r.blocks, text) }

// code adds a code block of help lines, without their indentation.
func (r *reference) code(lines string) {
	r.block("```text\n" + regexp.MustCompile(`(?m)^  `).ReplaceAllString(strings.TrimRight(lines, "\n"), "") + "\n```")
}

func (r *reference) table(headings string, rows []string) {
	if len(rows) > 0 {
		rule := "---" + strings.Repeat(" | ---", strings.Count(headings, "|"))
		r.block("| " + strings.Join(append([]string{headings, rule}, rows...), " |\n| ") + " |")
	}
}

// command adds the section of c, and those of its subcommands.
func (r *reference) command(c *cobra.Command, heading string) {
	r.block(heading + " " + c.CommandPath())
	summary := markdown(c.Short) + "."
	for _, alias := range c.Aliases {
		summary += fmt.Sprintf(" Alias: `%s`.", alias)
	}
	r.block(summary)
	if !c.HasSubCommands() || app.TakesCommand(c) {
		r.code("Usage: " + c.UseLine() + "\n\n" + c.Example)
	}
	r.description(c.Long)
	r.flags(c.LocalNonPersistentFlags())
	r.commands(c, "")
	for _, below := range c.Commands() {
		r.command(below, "###")
	}
}

// commands adds a table of links to the subcommands of c that are in the given group.
func (r *reference) commands(c *cobra.Command, group string) {
	var rows []string
	for _, below := range c.Commands() {
		if path := below.CommandPath(); below.GroupID == group {
			rows = append(rows, fmt.Sprintf("[`%s`](#%s) | %s", path, strings.ReplaceAll(path, " ", "-"), markdown(below.Short)))
		}
	}
	r.table("command | description", rows)
}

// description adds a long help text. Its indented paragraphs become code blocks, unless they are lists.
func (r *reference) description(text string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		switch {
		case paragraph == "":
		case strings.HasPrefix(paragraph, "  ") && !regexp.MustCompile(`^  (-|1\.) `).MatchString(paragraph):
			r.code(paragraph)
		default:
			r.block(markdown(paragraph))
		}
	}
}

func (r *reference) flags(flags *pflag.FlagSet) {
	var rows []string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" || f.Name == app.LongFlag {
			return
		}
		value, text := pflag.UnquoteUsage(f)
		name := "--" + f.Name
		if f.Value.Type() != "bool" {
			name += " " + value
		}
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		text = markdown(strings.TrimSuffix(text, " ["+app.EnvVarName(f)+"]"))
		switch value := strings.Trim(f.DefValue, "[]"); value {
		case "", "0", "0s", "false":
		default:
			text += " (default: `" + value + "`)"
		}
		escape := strings.NewReplacer("|", `\|`).Replace
		rows = append(rows, fmt.Sprintf("`%s` | %s | `%s`", escape(name), escape(text), app.EnvVarName(f)))
	})
	r.table("flag | description | environment variable", rows)
}

// literal matches the flags, variables and metrics in a help text.
var literal = regexp.MustCompile(`\B--[a-z][a-z-]*|\bCONCH_[A-Z_]*|\bconch_[a-z_]+`)

// markdown formats help text as Markdown prose.
func markdown(text string) string {
	return literal.ReplaceAllString(strings.NewReplacer("*", `\*`, "<", `\<`).Replace(text), "`$0`")
}
