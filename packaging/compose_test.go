//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// testSecret is a cluster secret.
var testSecret = strings.Repeat("5e", 32)

// composeService is a service in the output of docker compose config.
type composeService struct {
	Image       string
	Command     []string
	Environment map[string]string
	Healthcheck struct{ Test []string }
	Volumes     []struct{ Source, Target string }
	Ports       []struct {
		HostIP    string `json:"host_ip"`
		Published string
	}
}

// composeServices returns the services of the Compose file by name, after Compose has validated the file.
func composeServices(t *testing.T) map[string]composeService {
	t.Helper()
	tier.Require(t, tier.Packaging, "needs Docker Compose")
	command := "docker compose"
	if exec.Command("docker", "compose", "version").Run() != nil {
		programs.Require(t, "docker-compose")
		command = "docker-compose"
		if version := runBash(t, ".", command+" version --short"); strings.HasPrefix(version, "1.") {
			testenv.SkipMissing(t, "Docker Compose 2 or newer is needed, but docker-compose has version %s", strings.TrimSpace(version))
		}
	}
	var config struct{ Services map[string]composeService }
	command += " -f compose.yaml config --format json"
	if out := runBash(t, "files", "! "+command+" 2>&1", "CONCH_SECRET="); !strings.Contains(out, "put the cluster secret into") {
		t.Errorf("without a secret, Compose printed %q, want it to ask for the cluster secret", out)
	}
	must(t, json.Unmarshal([]byte(runBash(t, "files", command, "IMAGE=", "CONCH_SECRET="+testSecret)), &config))
	return config.Services
}

func TestComposeServicesHaveOwnNameVolumeAndPort(t *testing.T) {
	services, ports := composeServices(t), map[string]bool{}
	for name, s := range services {
		published := s.Ports[0].HostIP + ":" + s.Ports[0].Published
		ports[published] = true
		if want := "conch:" + cli.Release; s.Image != want {
			t.Errorf("service %s has the image %s, want %s", name, s.Image, want)
		}
		if got := s.Environment["CONCH_NAME"]; got != name {
			t.Errorf("service %s has CONCH_NAME %q, want its own name", name, got)
		}
		if got := s.Volumes[0].Source; got != name {
			t.Errorf("service %s uses the volume %q, want its own name", name, got)
		}
		if got := s.Ports[0].HostIP; got != "127.0.0.1" {
			t.Errorf("service %s publishes its port on %q, want 127.0.0.1", name, got)
		}
		if got, want := s.Environment["CONCH_ADVERTISE_CLIENT"], name+":7654"; got != want {
			t.Errorf("service %s advertises %q, want %q", name, got, want)
		}
	}
	if len(services) != 3 || len(ports) != 3 {
		t.Errorf("the Compose file has %d services and %d distinct published ports (%v), want 3 of each", len(services), len(ports), ports)
	}
}

// TestComposeClusterBecomesHealthy starts the services without a container engine, in a private network namespace with one loopback address
// for each service. The health check must fail until the cluster has formed, and must pass afterwards.
func TestComposeClusterBecomesHealthy(t *testing.T) {
	testenv.RequireRoot(t, "it creates a network namespace")
	services := composeServices(t)
	binary, err := cluster.Build(t.Context(), t.TempDir())
	must(t, err)
	root := scratchRoot(t)
	must(t, copyFile(binary, filepath.Join(root, "usr/bin/conch")))
	script := "chmod 755 /usr/bin/conch; ip link set lo up; trap 'kill $nodes; wait' EXIT\n"
	var healthChecks []string
	var access string
	for i, name := range slices.Sorted(maps.Keys(services)) {
		s, address := services[name], fmt.Sprintf("127.0.0.%d", i+1)
		relocate := strings.NewReplacer("0.0.0.0", address, s.Volumes[0].Target, "/volume-"+name)
		env := "env -i PATH=/usr/bin"
		for key, value := range s.Environment {
			env += " " + key + "=" + relocate.Replace(value)
		}
		script = fmt.Sprintf("echo %s %s >>/etc/hosts\n", address, name) + script
		script += fmt.Sprintf("%s conch %s >&2 & nodes=\"$nodes $!\"\n", env, strings.Join(s.Command, " "))
		healthChecks = append(healthChecks, env+" "+strings.Join(s.Healthcheck.Test[1:], " "))
		if i == 0 {
			access = env + " conch access app/web --hosts n2"
			script += "if " + healthChecks[0] + "; then echo healthy without a quorum; exit 1; fi\n"
		}
	}
	// The first service listens on 127.0.0.1, which is where the health check connects inside a container.
	script += "timeout 120 sh -c 'until " + healthChecks[0] + "; do sleep 0.1; done'\n" +
		"CONCH_URL=$(" + access + ") conch lock app/first -- sh -c 'echo token $CONCH_TOKEN'"
	if out := runInRoot(t, root, script); !regexp.MustCompile(`token \d+\n`).MatchString(out) {
		t.Errorf("the output lacks a token, want the cluster to grant a lock:\n%s", out)
	}
}
