package auth

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
)

func revokeCommand() *cobra.Command {
	endSessions := false
	c := &cobra.Command{
		Use: "revoke [ID]", Short: "Revoke an access token",
		Long: `Without ID, or with "-", the command reads the leaked token or URL itself from the terminal or standard
input. It takes only the token's ID and the cell from that URL, and connects with your own settings.

Clients that use the token lose access immediately. Sessions that use the revoked token expire only
after their TTL, so each lock holder stops before the next holder starts.

Use --end-sessions if the token was stolen: it ends all sessions of the identity immediately, so their
fencing tokens are invalid and their keys are deleted. Their locks still wait for the holders to stop.`,
		Example: "  conch auth credential revoke k5vx7qjc3dzzq2pa\n  conch auth credential revoke <leaked.env",
		Args:    app.RangeArgs(0, "ID"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			id, cell, err := readTokenToRevoke(ctx, a, args)
			if err != nil {
				return err
			}
			if cell != "" && !app.IsOnCommandLine(a.Cmd, "cell") {
				a.Global.Cell = cell
			}
			return withAuthEditor(ctx, a, func(e *authEditor) error { return e.revokeToken(id, endSessions) })
		}),
	}
	c.Flags().BoolVar(&endSessions, "end-sessions", false,
		"immediately end all sessions of the token's identity, including sessions that use other tokens")
	app.DeclareVariables(c.Flags(), "end-sessions")
	return c
}

// readTokenToRevoke returns the ID of the token that the argument or the input names, and the cell if that text has a URL with a cell.
func readTokenToRevoke(ctx context.Context, a *app.App, args []string) (id, cell string, err error) {
	if len(args) == 1 && args[0] != "-" {
		if !tokenStart.MatchString(args[0]) {
			return args[0], "", nil
		}
		return findLeakedToken(args[0])
	}
	text, _, err := readHiddenInput(ctx, a, "Access token or URL to revoke")
	if err != nil {
		return "", "", err
	}
	return findLeakedToken(text)
}

var (
	// tokenStart matches an access token as far as its ID, so that a truncated token can be revoked too.
	tokenStart = regexp.MustCompile(`conch_([a-z2-7]{16})_`)
	// urlWithToken matches a cluster URL in a text such as an environment file, JSON or a mail.
	urlWithToken = regexp.MustCompile(`conch://[^\s@]*:conch_[^\s"'<>]+`)
)

// findLeakedToken finds the only access token in a text. Its errors never quote the text.
func findLeakedToken(text string) (id, cell string, err error) {
	for _, match := range tokenStart.FindAllStringSubmatch(text, -1) {
		if id != "" && id != match[1] {
			return "", "", app.UsageErrorf("the input has several access tokens, such as %s and %s: revoke one at a time", id, match[1])
		}
		id = match[1]
	}
	if id == "" {
		return "", "", app.UsageErrorf("the input has no access token: pass a token's ID as an argument, or the token or its URL on " +
			"standard input; for a JWT, use conch auth revocation add")
	}
	url := strings.TrimRight(urlWithToken.FindString(text), ".,;:!?)}`*\\")
	u, _ := clusterurl.Parse(url) // A token without a URL belongs to the selected cell.
	return id, u.Cell, nil
}

// revokeToken revokes an access token. With endSessions it also ends the sessions of the token's identity; otherwise it prints
// when those sessions expire.
func (e *authEditor) revokeToken(id string, endSessions bool) error {
	list, err := admin.New(e.c).Credentials(e.ctx)
	if err != nil && !errors.Is(err, sdk.ErrPermissionDenied) { // an identity that may not list tokens can still revoke its own
		return err
	}
	if err := admin.New(e.c).ChangeRights(e.ctx, admin.RevokeCredential(id)); err != nil {
		return err
	}
	text, fields := "credential "+id+" is revoked", map[string]any{"id": id}
	i := slices.IndexFunc(list, func(x admin.Credential) bool { return x.ID == id })
	if i < 0 && endSessions {
		return fmt.Errorf("%s, but no session was ended: you do not have permission to see the token's identity", text)
	}
	if i < 0 {
		return e.a.StdoutPrinter().Done(text, fields)
	}
	last, ended := int64(0), 0
	for page, err := range admin.New(e.c).SessionPages(e.ctx, list[i].Identity) {
		if err != nil && endSessions {
			return fmt.Errorf("%s, but ending its sessions failed: %w", text, err)
		}
		if err != nil {
			e.a.Notify("cannot list the sessions of %s: %v", report.Escape(list[i].Identity), err)
			break
		}
		for _, s := range page {
			if !endSessions {
				last = max(last, s.RemainingMillis)
				continue
			}
			_, err := admin.New(e.c).EndSession(e.ctx, s.ID, admin.Intervention{Reason: "access token " + id + " was revoked"})
			if err != nil && !errors.Is(err, sdk.ErrSessionNotFound) {
				return fmt.Errorf("%s, but ending session %d failed: %w", text, s.ID, err)
			}
			ended++
		}
	}
	if endSessions {
		text += "; " + report.Count(ended, "session") + " ended"
		fields["sessions_ended"] = ended
	}
	if last > 0 {
		until := e.a.Now().Add(time.Duration(last) * time.Millisecond)
		text += "; sessions of " + list[i].Identity + " that depend on this token expire by " +
			e.a.StdoutPrinter().FormatTime(until.Add(time.Second))
		fields["sessions_end_by"] = until.UTC()
	}
	return e.a.StdoutPrinter().Done(text, fields)
}
