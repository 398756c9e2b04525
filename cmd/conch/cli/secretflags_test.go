package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
)

func TestSecretInPlaceOfItsFileStaysOutOfTheError(t *testing.T) {
	const marker = "s3cret"
	key := "-----BEGIN EC PRIVATE KEY-----\n" + marker + "\n-----END EC PRIVATE KEY-----"
	check := func(source string, env map[string]string, args ...string) {
		t.Helper()
		a, _, errs := newTestApp(nil, nil, env)
		code := runCommandLine(a, args)
		if code == 0 || !strings.Contains(errs.String(), source+": expected a file name") {
			t.Errorf("%q: got exit code %d and stderr %q, want a failure that asks for a file name in %s", args, code, errs, source)
		}
		if strings.Contains(errs.String(), marker) {
			t.Errorf("%q: stderr is %q, want it without the secret", args, errs)
		}
	}
	for command, flags := range map[string]string{
		"kv get a":              "--key --cert --cacert --credential-file",
		"serve":                 "--key --peer-key --peer-cert --peer-cacert --client-cacert",
		"import etcd":           "--from-key --from-cert --from-cacert --from-password-file",
		"import zookeeper":      "--from-key --from-cert --from-cacert --from-password-file",
		"login ann":             "--password-file --client-secret-file",
		"auth password set ann": "--password-file",
		"auth issuer add ci":    "--keys --keys-cacert",
	} {
		for flag := range strings.FieldsSeq(flags) {
			check(flag, nil, append(strings.Fields(command), flag, key)...)
		}
	}
	check("--key", nil, "lock", "a", "--key="+key, "true") // The error about a missing -- would repeat the arguments.
	check("--key", nil, strings.Fields("lock a --key "+key+" -- true")...)
	check("CONCH_PEER_KEY", map[string]string{"CONCH_PEER_KEY": key}, "serve")
	file := filepath.Join(t.TempDir(), "conch.toml")
	if err := os.WriteFile(file, []byte("key = '''"+key+"'''\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	check("conch.toml: key", nil, "serve", "--config", file)
}

func TestExistingFileMayHaveNameLikeToken(t *testing.T) {
	t.Chdir(t.TempDir())
	name := "conch_" + strings.Repeat("production", 6)
	if err := os.WriteFile(name, []byte("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, _, errs := newTestApp(nil, nil, nil)
	if code := runCommandLine(a, []string{"version", "--credential-file", name}); code != 0 {
		t.Errorf("with an existing file, got exit code %d and stderr %q, want exit code 0", code, errs)
	}
}

func TestClusterSecretInPlaceOfSettingStaysOutOfTheError(t *testing.T) {
	secret := strings.Repeat("5ec2e7", 10) + "abcd"
	check := func(env map[string]string, line string) {
		t.Helper()
		got := executeWith(nil, env, strings.Fields(strings.ReplaceAll(line, "SECRET", secret))...)
		checkExit(t, line, got, app.ExitUsage, "a cluster secret")
		if strings.Contains(got.out+got.err, secret[:12]) {
			t.Errorf("%s prints %v, want it without the secret", line, got)
		}
	}
	for _, line := range []string{
		"join --name SECRET 10.0.0.1", "init --name=SECRET 10.0.0.1", "join SECRET 10.0.0.1", "join SECRET=10.0.0.1", "join a,b=SECRET",
		"join --ports SECRET 10.0.0.1", "join --dir SECRET 10.0.0.1", "serve --name SECRET", "serve --cluster SECRET", "serve SECRET",
		"snapshot restore file --name SECRET",
	} {
		check(nil, line)
	}
	check(map[string]string{"CONCH_NAME": secret}, "serve")
	checkExit(t, "a hash as the name of a lock", execute(clitest.NewCell(t), "lock", secret, "--", "true"), 0)
}
