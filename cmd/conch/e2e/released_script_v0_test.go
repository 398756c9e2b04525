package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// useVersion0Features uses what the last release before 1.0.0 added: the commands for jobs, operators and administrators.
func (u *scriptUser) useVersion0Features() {
	dir := u.t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if text != "" {
			must(u.t, os.WriteFile(path, []byte(text), 0o600))
		}
		return path
	}
	u.runCommand("once job --every 24h --", "true")
	u.runCommand("once job --every 24h --", "true")
	u.runCommand("once job --every 24h -E 9 --", "true")
	u.runCommand("jobs status job")
	u.runCommand("locks top")
	u.runCommand("locks keys")
	u.runCommand("members ls")
	u.runCommand("settings")
	u.runCommand("settings --quota 1GiB --history-age 2h")
	u.runCommand("settings --quota much")
	u.runCommand("audit")
	backup := file("backup", "")
	u.runCommand("snapshot save", backup)
	u.runCommand("snapshot verify", backup)

	u.runCommand("auth status")
	u.runCommand("auth role set deploys", "acquire locks under deploy")
	u.runCommand("auth role ls")
	u.runCommand("auth grant add client team-a/cron --under team-a")
	u.runCommand("auth grant add reader team-a/")
	u.runCommand("auth grant add nonsense team-a/")
	u.runCommand("auth grant ls")
	u.runCommand("auth identity block mallory")
	u.runCommand("auth identity ls")
	u.runCommand("auth identity unblock mallory")
	u.runCommand("auth issuer add ci --url https://issuer.example --claim sub --keys", file("keys", keySet))
	u.runCommand("auth issuer add k8s --url https://k8s.example --keys https://127.0.0.1:0/keys --keys-cacert", file("ca", issuerAuthority))
	u.runCommand("auth issuer ls")
	u.runCommand("auth quota set team-a/ --sessions 100 --locks 50 --waiting 40 --requests 500 --keys 30 --key-bytes 1MiB")
	u.runCommand("auth quota ls")
	u.normalizeList("quotas", "team-a/") // A new cell starts with some quotas.
	u.runCommand("auth revocation add ci/ --before 2025-05-01T08:30:00Z")
	u.runCommand("auth revocation ls")
	password := file("password", "a long pass phrase")
	u.runCommand("auth password set ann --password-file", password)
	u.runCommand("auth password ls")
	cron := file("cron", "")
	u.runCommand("auth credential create team-a/cron --lifetime 2160h --out", cron)

	admin := file("admin", "")
	u.runCommand("auth enable --now --out", admin)
	u.runCommand("elect x --", "true")
	held := u.startHolder("lock team-a/x --credential-file " + cron)
	u.runCommand("auth whoami --credential-file", cron)
	u.runCommand("locks break other --reason gone --token 1 --credential-file", cron)
	for _, words := range []string{"sessions ls", "status", "auth report", "audit"} {
		u.runCommand(words+" --credential-file", admin)
	}
	u.stopProcess(held, syscall.SIGTERM)
	u.home = dir
	u.runCommand("login ann --password-file", password)
	u.runCommand("auth whoami")
	u.runUntil("auth credential ls --credential-file "+admin, func(said map[string]any) bool { // Uses are written in batches.
		return !slices.ContainsFunc(said["credentials"].([]any), func(c any) bool { return c.(map[string]any)["last_used"] == nil })
	})
	u.normalizeList("credentials", "") // Credentials are listed by ID.
	u.runCommand("logout")
	u.runCommand("auth disable --credential-file", admin)
}

// normalizeList sorts a list in the last response by identity. If identity is not empty, only that identity's items are
// kept.
func (u *scriptUser) normalizeList(name, identity string) {
	u.t.Helper()
	out := u.results[len(u.results)-1].output.(map[string]any)["out"].([]any)
	if len(out) == 0 {
		u.t.Fatalf("the last command printed no JSON, want a list of %s", name)
	}
	of := func(item any) string { return item.(map[string]any)["identity"].(string) }
	list := out[0].(map[string]any)[name].([]any)
	slices.SortFunc(list, func(a, b any) int { return strings.Compare(of(a), of(b)) })
	out[0].(map[string]any)[name] = slices.DeleteFunc(list, func(item any) bool { return identity != "" && of(item) != identity })
}

// keySet has the public key of an issuer, from RFC 7517.
const keySet = `{"keys":[{"kty":"EC","crv":"P-256","use":"sig","kid":"1",
"x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4","y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}]}`

// issuerAuthority is the CA certificate of the server of an issuer's keys.
const issuerAuthority = `-----BEGIN CERTIFICATE-----
MIIBeTCCAR+gAwIBAgIUToECb2m6oJRgOAKQEie9UjKPnm8wCgYIKoZIzj0EAwIw
ETEPMA0GA1UEAwwGaXNzdWVyMCAXDTI2MTIyNDExNDY1M1oYDzIxMjYxMTMwMTE0
NjUzWjARMQ8wDQYDVQQDDAZpc3N1ZXIwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
AAT+HKugcwgb5xmDSq7hP+OL35ATdYkGkaiiKvruL8Fr64fCTkSEl7/dnI0bY0aM
/SP1AyqZexKUk4Vs1ymTU1jEo1MwUTAdBgNVHQ4EFgQUmZUKJUyqnTpj+SNGqeWs
8mx52pUwHwYDVR0jBBgwFoAUmZUKJUyqnTpj+SNGqeWs8mx52pUwDwYDVR0TAQH/
BAUwAwEB/zAKBggqhkjOPQQDAgNIADBFAiEAtZiWjPvgWrdCmswoY0pk12xEVTeI
q8lyZzF3G3gVwiECIFhPOtgVMebOn0duxdkiW0ErFqdgO8FNaXm8+k5uXoVM
-----END CERTIFICATE-----
`
