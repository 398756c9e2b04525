package main

import (
	"os"
	"path"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"

	"github.com/conch-lock/conch/cmd/conch/cli"
)

// TestCronManifest checks that the pods are admitted, and that their command reads a valid crontab from the ConfigMap.
func TestCronManifest(t *testing.T) {
	text, err := os.ReadFile("files/kubernetes/cron.yaml")
	must(t, err)
	objects := decodeManifest(t, string(text))
	files, template := objects["ConfigMap"].(*core.ConfigMap), objects["Deployment"].(*apps.Deployment).Spec.Template
	checkRestricted(t, &apps.StatefulSet{Spec: apps.StatefulSetSpec{Template: template}})
	container, volume := template.Spec.Containers[0], template.Spec.Volumes[0]
	mount, file := container.VolumeMounts[0], container.Command[2]
	if volume.ConfigMap.Name != files.Name || mount.Name != volume.Name || mount.SubPath != "" || mount.MountPath != path.Dir(file) {
		t.Errorf("%s does not follow the ConfigMap", file)
	}
	var out strings.Builder
	app := cli.New()
	app.In, app.Out, app.Err = strings.NewReader(files.Data[path.Base(file)]), &out, &out
	if code := app.Run([]string{container.Command[1], "--check", "-"}); code != 0 || !strings.Contains(out.String(), "app/cleanup") {
		t.Errorf("exit code %d: %s", code, &out)
	}
}

// TestCronUnitRunsJobsAsCronDoes checks that the jobs get HOME and start there, so that they find files such as .pgpass.
func TestCronUnitRunsJobsAsCronDoes(t *testing.T) {
	unit, err := os.ReadFile("files/conch-cron.service")
	must(t, err)
	for _, setting := range []string{"User=root", "WorkingDirectory=-~"} {
		if !strings.Contains(string(unit), "\n"+setting+"\n") {
			t.Errorf("the unit lacks %s", setting)
		}
	}
}
