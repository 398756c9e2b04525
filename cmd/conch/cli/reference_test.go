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

// TestReferencePageMatchesCommandHelp checks that docs/commands.md matches the commands. With -update it generates the page.
func TestReferencePageMatchesCommandHelp(t *testing.T) {
	root := CommandLine{&app.App{}}.Commands()
	var page reference
	page.addBlock("# Command reference")
	page.addBlock("<!-- Generated from the commands: go test ./cmd/conch/cli -run TestReference -update -->")
	page.addBlock("This page has the same text as `conch COMMAND --help --long`. See also the [exit codes](#exit-codes) and the\n[global flags](#global-flags).")
	for _, group := range root.Groups() {
		page.addBlock("**" + strings.TrimSuffix(group.Title, ":") + "**")
		page.addSubcommands(root, group.ID)
	}
	page.addBlock("## Conventions")
	page.addDescription(strings.TrimSuffix(root.Long, app.ExitCodesHelp()))
	page.addBlock("## Exit codes")
	var rows []string
	for _, e := range app.ExitCodes {
		rows = append(rows, e.Code+" | "+toMarkdown(e.Meaning))
	}
	page.addTable("exit code | meaning", rows)
	page.addBlock("## Global flags")
	page.addFlags(root.PersistentFlags())
	for _, group := range root.Groups() {
		for _, c := range root.Commands() {
			if c.GroupID == group.ID {
				page.addCommand(c, "##")
			}
		}
	}
	checkGoldenFile(t, "../../../docs/commands.md", strings.Join(page.blocks, "\n\n")+"\n")
}

// reference is the Markdown of the command reference, as a list of paragraphs, tables and code blocks.
type reference struct{ blocks []string }

func (r *reference) addBlock(text string) { r.blocks = append(r.blocks, text) }

// addCode adds a code block of help lines, without the indentation.
func (r *reference) addCode(lines string) {
	r.addBlock("```text\n" + regexp.MustCompile(`(?m)^  `).ReplaceAllString(strings.TrimRight(lines, "\n"), "") + "\n```")
}

func (r *reference) addTable(headings string, rows []string) {
	if len(rows) > 0 {
		rule := "---" + strings.Repeat(" | ---", strings.Count(headings, "|"))
		r.addBlock("| " + strings.Join(append([]string{headings, rule}, rows...), " |\n| ") + " |")
	}
}

// addCommand adds the sections of c and of c's subcommands.
func (r *reference) addCommand(c *cobra.Command, heading string) {
	r.addBlock(heading + " " + c.CommandPath())
	summary := toMarkdown(c.Short) + "."
	for _, alias := range c.Aliases {
		summary += fmt.Sprintf(" Alias: `%s`.", alias)
	}
	r.addBlock(summary)
	if !c.HasSubCommands() || app.TakesCommand(c) {
		r.addCode("Usage: " + c.UseLine() + "\n\n" + c.Example)
	}
	r.addDescription(c.Long)
	r.addFlags(c.LocalNonPersistentFlags())
	r.addSubcommands(c, "")
	for _, below := range c.Commands() {
		if !below.Hidden {
			r.addCommand(below, "###")
		}
	}
}

// addSubcommands adds a table of links to the subcommands of c that are in the given group.
func (r *reference) addSubcommands(c *cobra.Command, group string) {
	var rows []string
	for _, below := range c.Commands() {
		if path := below.CommandPath(); below.GroupID == group && !below.Hidden {
			rows = append(rows, fmt.Sprintf("[`%s`](#%s) | %s", path, strings.ReplaceAll(path, " ", "-"), toMarkdown(below.Short)))
		}
	}
	r.addTable("command | description", rows)
}

// addDescription adds a long help text. Indented paragraphs become code blocks, except for lists.
func (r *reference) addDescription(text string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		switch {
		case paragraph == "":
		case strings.HasPrefix(paragraph, "  ") && !regexp.MustCompile(`^  (-|1\.) `).MatchString(paragraph):
			r.addCode(paragraph)
		default:
			r.addBlock(toMarkdown(paragraph))
		}
	}
}

func (r *reference) addFlags(flags *pflag.FlagSet) {
	var rows, variables []string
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
		text = toMarkdown(strings.TrimSuffix(strings.TrimSuffix(text, app.NoVariableNote), " ["+app.EnvVarName(f)+"]"))
		switch value := strings.Trim(f.DefValue, "[]"); value {
		case "", "0", "0s", "false":
		default:
			text += " (default: `" + value + "`)"
		}
		escape := strings.NewReplacer("|", `\|`).Replace
		rows = append(rows, fmt.Sprintf("`%s` | %s", escape(name), escape(text)))
		variables = append(variables, toMarkdown(app.EnvVarName(f)))
	})
	if strings.Join(variables, "") == "" {
		r.addTable("flag | description", rows)
		return
	}
	for i, variable := range variables {
		rows[i] += " | " + variable
	}
	r.addTable("flag | description | environment variable", rows)
}

// literalPattern matches the flags, variables and metrics in a help text.
var literalPattern = regexp.MustCompile(`\B--[a-z][a-z-]*|\bCONCH_[A-Z_]*|\bconch_[a-z_]+`)

// toMarkdown formats help text as Markdown prose.
func toMarkdown(text string) string {
	return literalPattern.ReplaceAllString(strings.NewReplacer("*", `\*`, "<", `\<`).Replace(text), "`$0`")
}
