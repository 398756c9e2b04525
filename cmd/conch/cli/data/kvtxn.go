package data

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/internal/textfile"
	"github.com/conch-lock/conch/sdk"
)

// maxTxnInputBytes limits the input of conch kv txn.
const maxTxnInputBytes = 4 << 20

func kvTxn() *cobra.Command {
	return &cobra.Command{
		Use: "txn", Short: "Run a transaction from standard input",
		Long: `Reads one condition or operation per line, and applies the operations atomically in one revision:

  if value KEY = TEXT       compare the value; also !=, < and >
  if version KEY = N        compare the version; 0 means that the key does not exist
  if create KEY = N         compare the revision at which the key was created
  if mod KEY = N            compare the revision at which the key was last modified
  if session KEY = ID       compare the session that owns the key; 0 means no session
  if lock NAME = TOKEN      check that TOKEN currently holds the lock or leads the election
  put KEY VALUE [ID]        write a key; with ID, the key is deleted when that session ends
  get [prefix] KEY          read a key, or all keys that start with KEY
  del [prefix] KEY          delete a key, or all keys that start with KEY
  else                      the following operations run if a condition fails

Quote words that contain spaces. Single quotes are literal, and double quotes support Go escape
sequences. Empty lines and lines that start with # are ignored.

A transaction can have at most 128 conditions and operations. The exit code is 1 if a condition fails.`,
		Example: `  printf '%s\n' "if lock backup = $CONCH_TOKEN" "put backup/last \"$(date)\"" | conch kv txn`,
		Args:    app.ExactArgs(),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, _ []string) error {
			t, err := parseTxn(a.In)
			if err != nil {
				return err
			}
			return a.WithClient(ctx, func(ctx context.Context, c *sdk.Client) error {
				res, err := c.Txn(ctx, t)
				if err != nil {
					return err
				}
				if err := a.StdoutPrinter().Txn(res); err != nil {
					return err
				}
				if !res.Succeeded {
					return app.ExitWith(app.ExitFailed, nil)
				}
				return nil
			})
		}),
	}
}

// parseTxn parses a transaction in the syntax that the help of conch kv txn describes.
func parseTxn(in io.Reader) (sdk.Txn, error) {
	var t sdk.Txn
	otherwise := false
	text, err := io.ReadAll(io.LimitReader(in, maxTxnInputBytes+1))
	if err != nil {
		return t, fmt.Errorf("cannot read the transaction from standard input: %w", err)
	}
	if len(text) > maxTxnInputBytes { // a truncated transaction must never run
		return t, app.UsageErrorf("the transaction on standard input must be at most %d bytes", maxTxnInputBytes)
	}
	lines := bufio.NewScanner(bytes.NewReader(textfile.Decode(text)))
	lines.Buffer(nil, maxTxnInputBytes+1)
	for n := 1; lines.Scan(); n++ {
		words, err := splitWords(lines.Text())
		if err != nil {
			return t, app.UsageErrorf("line %d of standard input: %v", n, err)
		}
		if len(words) == 0 {
			continue
		}
		switch words[0] {
		case "if":
			if otherwise || len(t.Then) > 0 {
				return t, app.UsageErrorf("line %d of standard input: conditions must come before operations", n)
			}
			c, err := parseCompare(words[1:])
			if err != nil {
				return t, app.UsageErrorf("line %d of standard input: %v", n, err)
			}
			t.If = append(t.If, c)
		case "else":
			if otherwise || len(words) > 1 {
				return t, app.UsageErrorf("line %d of standard input: else must appear only once, on its own line", n)
			}
			otherwise = true
		default:
			op, err := parseOp(words)
			if err != nil {
				return t, app.UsageErrorf("line %d of standard input: %v", n, err)
			}
			if otherwise {
				t.Else = append(t.Else, op)
			} else {
				t.Then = append(t.Then, op)
			}
		}
	}
	if len(t.If)+len(t.Then)+len(t.Else) == 0 {
		return t, app.UsageErrorf("standard input contains no transaction (see conch kv txn --help --long)")
	}
	return t, nil
}

func parseCompare(words []string) (c sdk.Compare, err error) {
	if len(words) != 4 {
		return c, fmt.Errorf("a condition must have the form: if TARGET KEY = VALUE")
	}
	target, key, value := words[0], words[1], words[3]
	is, ok := map[string]sdk.Is{"=": sdk.Equal, "!=": sdk.NotEqual, "<": sdk.Less, ">": sdk.Greater}[words[2]]
	if !ok {
		return c, fmt.Errorf("the operator must be =, !=, < or >, got %q", words[2])
	}
	if target == "value" {
		return sdk.ValueIs(key, is, []byte(value)), nil
	}
	n, err := strconv.ParseUint(value, 10, 64)
	if err != nil {
		return c, fmt.Errorf("%s must be compared with a number, got %q", target, value)
	}
	switch target {
	case "version":
		return sdk.VersionIs(key, is, n), nil
	case "create":
		return sdk.CreateRevisionIs(key, is, n), nil
	case "mod":
		return sdk.ModRevisionIs(key, is, n), nil
	case "session":
		return sdk.SessionIs(key, is, sdk.SessionID(n)), nil
	case "lock":
		if is != sdk.Equal {
			return c, fmt.Errorf("a condition on a lock must use the operator =")
		}
		return sdk.LockHeld(key, sdk.Token(n)), nil
	}
	return c, fmt.Errorf("the target must be value, version, create, mod, session or lock, got %q", target)
}

func parseOp(words []string) (op sdk.Op, err error) {
	verb, rest := words[0], words[1:]
	keys := func() sdk.KeyRange {
		if len(rest) == 2 {
			return sdk.Prefix(rest[1])
		}
		return sdk.One(rest[0])
	}
	many := len(rest) == 2 && rest[0] == "prefix"
	switch {
	case verb == "put" && len(rest) == 2:
		return sdk.PutOp(rest[0], []byte(rest[1])), nil
	case verb == "put" && len(rest) == 3:
		id, err := strconv.ParseUint(rest[2], 10, 64)
		if err != nil || id == 0 {
			return op, fmt.Errorf("put: the session ID must be a positive integer, got %q", rest[2])
		}
		return sdk.PutOp(rest[0], []byte(rest[1]), sdk.OwnedBy(sdk.SessionID(id))), nil
	case verb == "get" && (len(rest) == 1 || many):
		return sdk.RangeOp(keys()), nil
	case verb == "del" && (len(rest) == 1 || many):
		return sdk.DeleteOp(keys(), false), nil
	}
	return op, fmt.Errorf("cannot parse %q: expected put KEY VALUE [ID], get [prefix] KEY, del [prefix] KEY, if or else",
		strings.Join(words, " "))
}

// splitWords splits at white space; a word may be in quotes.
func splitWords(line string) (words []string, err error) {
	for {
		line = strings.TrimLeftFunc(line, unicode.IsSpace)
		if line == "" || (len(words) == 0 && line[0] == '#') {
			return words, nil
		}
		word := line
		switch line[0] {
		case '\'':
			end := strings.IndexByte(line[1:], '\'') + 1
			after := strings.TrimLeftFunc(line[end+1:], unicode.IsSpace)
			if end == 0 || (after != "" && after == line[end+1:]) {
				return nil, fmt.Errorf("%s: a single-quoted word must end with a quote followed by a space; use double quotes for a word that contains a single quote",
					line)
			}
			word, line = line[1:end], after
		case '"':
			quoted, err := strconv.QuotedPrefix(line)
			if err != nil {
				return nil, fmt.Errorf("%s: unclosed quote or invalid escape sequence", line)
			}
			line = line[len(quoted):]
			word, err = strconv.Unquote(quoted)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", quoted, err)
			}
		default:
			if end := strings.IndexFunc(line, unicode.IsSpace); end >= 0 {
				word = line[:end]
			}
			line = line[len(word):]
		}
		words = append(words, word)
	}
}
