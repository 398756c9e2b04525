package resp

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func command(words ...string) []byte {
	list := Array{}
	for _, w := range words {
		list = append(list, Bulk(w))
	}
	return Append(nil, list, 2)
}

func TestReadRejectsTruncatedAndMalformedInput(t *testing.T) {
	for in, want := range map[string]error{
		"":                                io.EOF,
		"\r\n*0\r\n":                      io.EOF,
		"*2\r\n$1\r\na\r\n":               io.ErrUnexpectedEOF,
		"*1\r\n$5\r\nab":                  io.ErrUnexpectedEOF,
		"PING":                            io.ErrUnexpectedEOF,
		"ECHO \"a\r\n":                    ErrProtocol,
		"ECHO 'a'b\r\n":                   ErrProtocol,
		"POST / HTTP/1.1\r\n":             ErrProtocol,
		"PING / HTTP/1.1\r\n":             ErrProtocol,
		"host: example\r\n":               ErrProtocol,
		strings.Repeat("a", 10_000):       ErrProtocol,
		"*-1\r\n":                         ErrProtocol,
		"*1\r\n:1\r\n":                    ErrProtocol,
		"*1\r\n$-1\r\n":                   ErrProtocol,
		"*1\r\n$1\r\nab\r\n":              ErrProtocol,
		"*1\r\n$999999999999\r\n":         ErrProtocol,
		"*99999999999999999999\r\n":       ErrProtocol,
		"*" + strings.Repeat("1", 10_000): ErrProtocol,
	} {
		if _, err := Read(bufio.NewReader(strings.NewReader(in))); !errors.Is(err, want) {
			t.Errorf("Read(%.40q) returned the error %v, want %v", in, err, want)
		}
	}
}

func TestReadSplitsInlineCommandIntoWords(t *testing.T) {
	for in, want := range map[string][]string{
		"PING\r\n":             {"PING"},
		"\r\n \n  ping\t a \n": {"ping", "a"},
		`AUTH "a b\x41\n\"\xz" 'c\'\n' "" x"y z"` + "\r\n": {"AUTH", "a bA\n\"xz", `c'\n`, "", "xy z"},
	} {
		if got, err := Read(bufio.NewReader(strings.NewReader(in))); err != nil || !slices.Equal(got, want) {
			t.Errorf("Read(%q) returned %q, error %v, want %q and no error", in, got, err, want)
		}
	}
}

// FuzzBuffered checks that Read needs no more input after Buffered has reported a whole command.
func FuzzBuffered(f *testing.F) {
	for _, whole := range []string{string(command("SET", "k", "a\r\nb")), "ECHO 'a'\r\n", "*0\r\n \r\nPING\n"} {
		for n := range len(whole) + 1 {
			f.Add(whole[:n])
		}
	}
	valid := bufio.NewReader(bytes.NewReader(command("SET", "k", "a\r\nb")))
	if _, err := valid.Peek(1); err != nil || !Buffered(valid) {
		f.Fatalf("Buffered = %t for the valid seed (error from Peek: %v), want true and no error", Buffered(valid), err)
	}
	f.Fuzz(func(t *testing.T, input string) {
		errWaited := errors.New("waited for more input")
		r := bufio.NewReader(io.MultiReader(strings.NewReader(input), iotest.ErrReader(errWaited)))
		_, _ = r.Peek(1) // fills the buffer
		buffered := Buffered(r)
		words, err := Read(r)
		if buffered && errors.Is(err, errWaited) {
			t.Errorf("Buffered = true for %q, but Read waited for more input, want it not to wait", input)
		}
		isWholeCommand := err == nil && len(input) < r.Size() && input == string(command(words...))
		if !buffered && isWholeCommand {
			t.Errorf("Buffered = false for the whole command %q, want true", input)
		}
	})
}

func TestReadRejectsOversizedCommandAndReadsNextCommand(t *testing.T) {
	fits := []string{"SET", "k", strings.Repeat("v", MaxBytes-4)}
	in := bufio.NewReader(bytes.NewReader(slices.Concat(command("SET", "kk", fits[2]),
		command(make([]string, MaxWords+1)...), command(fits...))))
	for range 2 {
		if _, err := Read(in); err != ErrTooLarge {
			t.Fatalf("reading an oversized command returned %v, want ErrTooLarge", err)
		}
	}
	if words, err := Read(in); err != nil || !slices.Equal(words, fits) {
		t.Errorf("reading the next command gave %d words, error %v, want the 3 words that were sent and no error", len(words), err)
	}
}

func TestRepliesAreEncodedInRESP2AndRESP3(t *testing.T) {
	for _, c := range []struct {
		reply      Reply
		two, three string
	}{
		{nil, "$-1|", "_|"},
		{Array(nil), "*-1|", "_|"},
		{Array{Int(-1), OK, nil}, "*3|:-1|+OK|$-1|", "*3|:-1|+OK|_|"},
		{Errorf("%s", "a\r\n+OK"), "-ERR a  +OK|", "-ERR a  +OK|"},
		{Double(1798223092123), "$13|1798223092123|", ",1798223092123|"},
		{Map{Bulk("a"), Double(math.Inf(-1))}, "*2|$1|a|$4|-inf|", "%1|$1|a|,-inf|"},
		{Pairs{Bulk("a"), Double(1.5)}, "*2|$1|a|$3|1.5|", "*1|*2|$1|a|,1.5|"},
	} {
		for version, want := range map[int]string{2: c.two, 3: c.three} {
			if got := strings.ReplaceAll(string(Append(nil, c.reply, version)), "\r\n", "|"); got != want {
				t.Errorf("%#v is encoded in RESP%d as %s, want %s", c.reply, version, got, want)
			}
		}
	}
}

// FuzzRead checks that any input yields commands within the limits or an error, however it is split, and that commands
// round-trip.
func FuzzRead(f *testing.F) {
	f.Add(command("SET", "k", "", "NX"))
	f.Add([]byte("*0\r\n\n*1\n$4\nPING\r\n*2\r\n$3\r\nGET\r\n$300000\r\n"))
	if words, err := Read(bufio.NewReader(bytes.NewReader(command("SET", "k", "", "NX")))); err != nil || len(words) != 4 {
		f.Fatalf("reading the valid seed returned %q, error %v, want 4 words and no error", words, err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		whole, cut := bufio.NewReader(bytes.NewReader(data)), bufio.NewReader(iotest.OneByteReader(bytes.NewReader(data)))
		for {
			words, err := Read(whole)
			same, err2 := Read(cut)
			if !slices.Equal(words, same) || (err == nil) != (err2 == nil) {
				t.Fatalf("Read returned %q, error %v for the whole input and %q, error %v byte by byte, want the same",
					words, err, same, err2)
			}
			if err == ErrTooLarge {
				continue
			} else if err != nil {
				return
			}
			if len(words) == 0 || len(words) > MaxWords {
				t.Fatalf("the command has %d words, want 1 to %d", len(words), MaxWords)
			}
			if n := len(strings.Join(words, "")); n > MaxBytes {
				t.Fatalf("the command has %d bytes, want at most %d", n, MaxBytes)
			}
			if again, err := Read(bufio.NewReader(bytes.NewReader(command(words...)))); err != nil || !slices.Equal(again, words) {
				t.Fatalf("reading the re-encoded command returned %q, error %v, want %q and no error", again, err, words)
			}
		}
	})
}
