package faults

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

const plantedPassword = "planted-password-"

// passwordJob has a password in a file, in its environment and in its arguments.
func passwordJob(s *Site, id, driver, script string) (*model.Job, *model.Task) {
	job := s.Script(id, model.JobTypeService, driver, 1, script)
	t := job.TaskGroups[0].Tasks[0]
	t.Config["args"] = []string{"-c", script, "${PW}"}
	for _, f := range [][2]string{{"secrets/env", `PW={{ key "db/pw" | toJSON }}`}, {"secrets/db/password", `{{ with nomadVar "db" }}{{ .pw }}{{ end }}`}} {
		block := model.NewTemplate()
		block.DestPath = f[0]
		block.EmbeddedTmpl = f[1]
		block.Envvars = t.Templates == nil
		block.Splay = 0
		t.Templates = append(t.Templates, block)
	}
	return job, t
}

// passwordContainers start as root and drop it, or start as another user.
func passwordContainers(t *testing.T, s *Site, a *Agent) (jobs []string) {
	program := buildGuest(t, "secret")
	must(0, WriteImage(program+".tar", "localhost/secret:1", program))
	s.Await("the image is loaded", Patience, func() error { _, err := a.CLI("image", "load", program+".tar"); return err })
	for user, perms := range map[string]string{"": "644", "1234": "400"} {
		job, task := passwordJob(s, "container"+user, "docker", "")
		task.Config = map[string]any{"image": "localhost/secret:1", "network_mode": "host", "command": "secret",
			"args": []string{"${PW}"}, "labels": map[string]any{"auth": "${PW}"}}
		task.User = user
		task.Templates[1].Perms = perms
		task.Resources.MemoryMB = 64
		a.Register(job)
		jobs = append(jobs, job.ID)
	}
	return jobs
}

func TestTemplates(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s, a := single(t)
	jobs := taskDrivers()
	for _, d := range jobs {
		job, _ := passwordJob(s, d, d, `test "$0" = "$PW" && grep -q "$PW" $NOMAD_SECRETS_DIR/db/password && `+Forever)
		a.Register(job)
	}
	if os.Geteuid() == 0 {
		jobs = append(jobs, passwordContainers(t, s, a)...)
	}
	crash, _ := passwordJob(s, "crash", "raw_exec", `echo "wrong: $PW" >&2; exit 1`)
	script, task := passwordJob(s, "script", "raw_exec", Forever)
	for _, block := range task.Templates {
		block.ChangeMode, block.ChangeScript =
			"script", &model.ChangeScript{Command: "/bin/sh", Args: []string{"-c", "echo no ${PW}; exit 3"}, FailOnError: true}
	}
	a.Register(crash)
	a.Register(script)
	await := func(want string, jobs ...string) {
		t.Helper()
		for _, job := range jobs {
			s.Await(job+": "+want, Patience, func() error {
				all, _ := a.Allocs(job)
				if len(all) == 0 || all[0].TaskStates["t"] == nil {
					return fmt.Errorf("no task")
				}
				st := all[0].TaskStates["t"]
				text := fmt.Sprintf("%s after %d restarts, failed: %t\n", st.State, st.Restarts, st.Failed)
				for _, e := range st.Events {
					text += fmt.Sprintln(e.DisplayMessage, e.Details["stderr"])
				}
				if !strings.Contains(text, want) {
					return fmt.Errorf("%s", text)
				}
				return nil
			})
		}
	}
	await("variable db (steppe var put db", jobs...)
	for round := range 3 {
		password := fmt.Sprint(plantedPassword, round)
		must(a.CLI("var", "put", "-force", "db", "pw="+password))
		await(fmt.Sprintf("running after %d restarts", round), jobs...)
		switch round {
		case 0:
			await("running", "script")
			await("wrong: ***", "crash")
		case 1:
			await("exit code 3: no ***", "script")
			await("failed: true", "script")
			a.Stop("script") // the next value would have it replaced
			for _, pid := range a.Drivers() {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			a.Signal(syscall.SIGKILL)
			a.Start()
			for _, job := range jobs {
				command := []string{"/bin/sh", "-c", `test "$PW" = ` + password}
				if strings.HasPrefix(job, "container") {
					command = []string{"secret", password, "once"}
				}
				s.Await("a command in "+job+" has the task's environment", Patience, func() error {
					_, err := a.CLI(append([]string{"alloc", "exec", "-job", job}, command...)...)
					return err
				})
			}
			await("running after 1 restarts", jobs...)
		}
	}
	if n := passwordFiles(t, a.DataDir); n != 2*len(jobs) {
		t.Errorf("%d files of %d tasks have the password", n, len(jobs))
	}
	a.AwaitGone(append(jobs, "crash", "script")...)
	s.Await("the secrets are gone", Patience, func() error {
		if left, _ := filepath.Glob(a.DataDir + "/alloc/*/t/secrets/*"); len(left) > 0 {
			return fmt.Errorf("left: %v", left)
		}
		return nil
	})
}

// passwordFiles counts the files in secrets directories that have the password, and allows no others.
func passwordFiles(t *testing.T, dir string) (n int) {
	_ = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || d.Name() == "t.stderr.0" { // the crashing task prints it
			return nil
		}
		data, _ := os.ReadFile(name)
		found := bytes.Contains(data, []byte(plantedPassword))
		for shift := range 3 { // JSON has bytes in base64
			found = found || bytes.Contains(data, base64.StdEncoding.AppendEncode(nil, []byte(plantedPassword[shift:shift+15])))
		}
		task, _, inside := strings.Cut(name, "/secrets/")
		if found {
			var st syscall.Statfs_t
			const tmpfs = 0x01021994
			n++
			if !inside || must(os.Stat(task+"/secrets")).Mode().Perm() != 0o700 || syscall.Statfs(name, &st) != nil || os.Geteuid() == 0 && st.Type != tmpfs {
				t.Errorf("%s has the password", name)
			}
		}
		return nil
	})
	return n
}
