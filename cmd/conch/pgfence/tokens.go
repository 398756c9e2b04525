package pgfence

import (
	"fmt"
	"regexp"
	"strings"
)

// This file passes the tokens from enclosing --fence commands to the command.

const (
	tokensVariable = "CONCH_FENCE_TOKENS" // the tokens of the enclosing --fence commands, separated by commas
	cellVariable   = "CONCH_FENCE_CELL"   // the cell that issued those tokens

	// maxApplicationNameBytes leaves room for the separator that PgBouncer appends, within the 63 bytes that PostgreSQL keeps.
	maxApplicationNameBytes = 60
)

var (
	tokenList   = regexp.MustCompile(`^[0-9]+(,[0-9]+)*$`)
	tokenOption = regexp.MustCompile(`(^|\s+)-c conch\.token=\S*`)
)

// Variables returns the names of the CONCH_ environment variables that this package reads.
func Variables() []string { return []string{urlVariable, tokensVariable, cellVariable} }

// CheckNesting returns an error if a holder in the cell cannot run under the enclosing --fence commands. Two cells can issue the same
// number, so a list of their tokens could make a stale token pass for a current one.
func CheckNesting(getenv Getenv, cell string) error {
	tokens, outerCell := getenv.value(tokensVariable), getenv.value(cellVariable)
	switch {
	case tokens == "":
		return nil
	case !tokenList.MatchString(tokens):
		return fmt.Errorf("%s must be fencing tokens separated by commas, got %q: unset it, because only --fence sets it",
			tokensVariable, tokens)
	case outerCell != cell:
		return fmt.Errorf("--fence in cell %q cannot run under the --fence of cell %q: take both locks in one cell", cell, outerCell)
	}
	return nil
}

// joinTokens returns the tokens of the enclosing --fence commands and of the holder, separated by commas.
func joinTokens(getenv Getenv, h Holder) (string, error) {
	if err := CheckNesting(getenv, h.Cell); err != nil {
		return "", err
	}
	tokens := strings.TrimPrefix(getenv.value(tokensVariable)+","+h.Token.String(), ",")
	if name := applicationName(tokens); len(name) > maxApplicationNameBytes {
		return "", fmt.Errorf("too many nested --fence commands: the application name %s exceeds %d bytes; combine the locks with --and",
			name, maxApplicationNameBytes)
	}
	return tokens, nil
}

func applicationName(tokens string) string { return "conch:" + tokens }

// withoutTokens removes the setting of an enclosing --fence command from a connection's options.
func withoutTokens(options string) string {
	return strings.TrimSpace(tokenOption.ReplaceAllString(options, ""))
}

// withTokens returns a connection's options with conch.token set to the tokens.
func withTokens(options, tokens string) string {
	return strings.TrimSpace(withoutTokens(options) + " -c conch.token=" + tokens)
}

// commandEnv returns the NAME=VALUE entries that carry the tokens to the command.
func commandEnv(getenv Getenv, cell, tokens string, acceptsOptions bool) []string {
	env := []string{tokensVariable + "=" + tokens, cellVariable + "=" + cell, "PGAPPNAME=" + applicationName(tokens)}
	switch options := getenv.value("PGOPTIONS"); {
	case acceptsOptions:
		return append(env, "PGOPTIONS="+withTokens(options, tokens))
	case options != withoutTokens(options):
		return append(env, "PGOPTIONS="+withoutTokens(options))
	}
	return env
}
