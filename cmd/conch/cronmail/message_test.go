package cronmail

import (
	"io"
	"mime"
	"mime/quotedprintable"
	"net/mail"
	"slices"
	"strings"
	"testing"
)

// token has the form of an access token, whose secret consists of the letter s.
var token = "conch_" + strings.Repeat("a", 16) + "_" + strings.Repeat("s", 52) + "_sssssss"

// parse returns the headers and the decoded body of a message, and checks that SMTP can carry the message.
func parse(t *testing.T, m Message) (mail.Header, string) {
	t.Helper()
	text := m.format()
	if !fitsSMTP(text) {
		t.Fatalf("the mail %.2000q has a long line, a CR or a NUL byte, want none", text)
	}
	parsed, err := mail.ReadMessage(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	if parsed.Header.Get("Content-Transfer-Encoding") == "quoted-printable" {
		parsed.Body = quotedprintable.NewReader(parsed.Body)
	}
	body, err := io.ReadAll(parsed.Body)
	if err != nil {
		t.Fatal(err)
	}
	return parsed.Header, string(body)
}

func TestBodyIsOutputFollowedByFailure(t *testing.T) {
	const plain = "text/plain; charset=UTF-8"
	long := strings.Repeat("ä", 5000) + "\n"
	for _, tt := range []struct {
		message           Message
		contentType, body string
	}{
		{Message{Output: "Bcc: x\n\n.\nend"}, plain, "Bcc: x\n\n.\nend\n"},
		{Message{Output: long}, plain, long},
		{Message{Output: "a\x00b\xff\r.\r"}, plain, "a\x00b?\n.\n"},
		{Message{Output: "disk full", Failure: "job a failed"}, plain, "disk full\nconch: job a failed\n"},
		{Message{Failure: "job a failed", ContentType: "text/html", TransferEncoding: "base64"}, plain, "conch: job a failed\n"},
		{Message{Output: "\xe4\n", Failure: "failed", ContentType: "text/plain; charset=latin1"}, "text/plain; charset=latin1", "\xe4\n"},
		{Message{Output: "YQ==\n", Failure: "failed", TransferEncoding: "base64"}, plain, "YQ==\n"},
	} {
		header, body := parse(t, tt.message)
		if got := header.Get("Content-Type"); got != tt.contentType || body != tt.body {
			t.Errorf("the output %.80q gave the body %.80q of type %q, want %.80q of type %q",
				tt.message.Output, body, got, tt.body, tt.contentType)
		}
	}
}

func TestSubjectHasCommandAndNoSecret(t *testing.T) {
	header, _ := parse(t, Message{User: "root", Host: "db.example.com", Command: "echo später " + token, Failure: "failed"})
	got, err := new(mime.WordDecoder).DecodeHeader(header.Get("Subject"))
	if want := "Cron <root@db> echo später conch_aaaaaaaaaaaaaaaa_... (failed)"; err != nil || got != want {
		t.Errorf("the subject is %q, error %v, want %q", got, err, want)
	}
}

func TestLongOutputKeepsBothEndsAndNoPartOfSecret(t *testing.T) {
	const half = MaxOutputBytes / 2
	for cut := range len(token) {
		var o Output
		for _, text := range []string{
			"first", strings.Repeat(" ", half-len("first")-cut), token, " middle ", token, strings.Repeat(" ", half-len("end")-cut), "end",
		} {
			_, _ = io.WriteString(&o, text)
		}
		got := o.String()
		if !strings.HasPrefix(got, "first") || !strings.HasSuffix(got, "end") {
			t.Fatalf("the output has the words %q, want its first and last word", strings.Fields(got))
		}
		if len(got) > MaxOutputBytes {
			t.Fatalf("the output has %d bytes, want at most %d", len(got), MaxOutputBytes)
		}
		if !strings.Contains(got, "\n[bytes omitted: ") || strings.Contains(got, "ss") {
			t.Fatalf("with the cuts at byte %d of a token, the words are %q, want a marker and no secret", cut, strings.Fields(got))
		}
	}
}

func TestRecipientsAreOnlyPlainAddresses(t *testing.T) {
	got, err := ParseRecipients("root, o'neil+cron@example.com,")
	if want := []string{"root", "o'neil+cron@example.com"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("ParseRecipients = %q, error %v, want %q", got, err, want)
	}
	for _, list := range []string{"-Cfile", "root,-oQ/tmp", "root -f x", "|program", "/file", ":include:/file", "a\nBcc: b", "Ops <a@b>"} {
		if got, err := ParseRecipients(list); err == nil || !strings.Contains(err.Error(), "not a list of addresses") {
			t.Errorf("ParseRecipients(%q) = %q, error %v, want the list rejected", list, got, err)
		}
	}
}

func TestAddressHasAtMost254Bytes(t *testing.T) {
	for length, want := range map[int]bool{0: false, 1: true, 254: true, 255: false} {
		if got := IsAddress(strings.Repeat("a", length)); got != want {
			t.Errorf("IsAddress of %d letters = %t, want %t", length, got, want)
		}
	}
}

// FuzzMessage checks that no text adds a header or a recipient.
func FuzzMessage(f *testing.F) {
	f.Add("a@b", "text", "output")
	f.Add("a\nBcc: b", "x\r\nBcc: evil@example.com\n\nbody", "\nBcc: x\n.\n")
	f.Add("a,-b", strings.Repeat("\x01", 2000), strings.Repeat("x", 2000))
	f.Fuzz(func(t *testing.T, list, text, output string) {
		to, _ := ParseRecipients(list)
		header, _ := parse(t, Message{
			To: to, From: text, ContentType: text, Job: text, Command: text, User: text, Host: text, Failure: text, Output: output,
		})
		if len(header) != 9 || header.Get("Bcc") != "" {
			t.Errorf("the mail has the headers %q, want the nine usual headers", header)
		}
		if slices.ContainsFunc(to, func(address string) bool { return address[0] == '-' }) {
			t.Errorf("the recipients are %q, want no option among them", to)
		}
	})
}
