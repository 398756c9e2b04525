package cli

import (
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// TestSnapshotVerifyAndRestoreSayWhyInputIsUnreadable checks that the error for input that is not a backup says what the input is, and
// that a stalled pipe fails after --timeout.
func TestSnapshotVerifyAndRestoreSayWhyInputIsUnreadable(t *testing.T) {
	var packed bytes.Buffer
	if err := gzip.NewWriter(&packed).Close(); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"verify", "restore --data-dir data"} {
		t.Chdir(t.TempDir())
		silent, writer := io.Pipe()
		for _, tt := range []struct {
			args string
			in   io.Reader
			code int
			says string
		}{
			{"-", bytes.NewReader(packed.Bytes()), app.ExitFailed, "standard input is compressed: run gzip -dc FILE | conch snapshot "},
			{
				"-", strings.NewReader("age-encryption.org/v1\n"), app.ExitFailed,
				"standard input is encrypted: run age -d -i KEY FILE | conch snapshot ",
			},
			{"-", strings.NewReader(""), app.ExitFailed, "standard input is corrupt at byte 0"},
			{"- --timeout 10ms", silent, app.ExitFailed, "cannot read standard input: received no data for 10ms"},
			{"gs://backups/one", nil, app.ExitUsage, "must be a file, s3://BUCKET/NAME or -"},
		} {
			a, _, said := newTestApp(nil, nil, nil)
			a.In = tt.in
			code := runCommandLine(a, strings.Fields("snapshot "+command+" "+tt.args))
			if code != tt.code || !strings.Contains(said.String(), tt.says) {
				t.Errorf("snapshot %s %s: got exit code %d and stderr %q, want exit code %d and %q in stderr",
					command, tt.args, code, said.String(), tt.code, tt.says)
			}
		}
		_ = writer.Close()
	}
}
