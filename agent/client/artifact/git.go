package artifact

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/retry"
)

var commitID = lazy.Regexp(`^[0-9a-f]{7,64}$`)

// clone clones the repository into the tree directory, with the machine's git.
func (s *source) clone() error {
	if _, err := exec.LookPath("git"); err != nil {
		return errors.New("this node has no git: install it")
	}
	env, address, err := s.gitEnv()
	if err != nil {
		return err
	}
	ref, depth := s.options["ref"], s.options["depth"]
	clone := []string{"clone", "--quiet"}
	if n, err := strconv.Atoi(depth); depth != "" && (err != nil || n < 0) || strings.HasPrefix(ref, "-") {
		return errors.New("depth must be a number, and ref a branch, tag or commit")
	} else if n > 0 && !commitID().MatchString(ref) { // a shallow clone may not contain a given commit
		clone = append(clone, "--depth="+depth)
		if ref != "" {
			clone = append(clone, "--branch="+ref)
		}
	}
	steps := [][]string{append(clone, "--", address, ".")}
	if ref != "" {
		steps = append(steps, []string{"checkout", "--quiet", ref, "--"})
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if s.Config.GitTimeout > 0 {
		time.AfterFunc(s.Config.GitTimeout, cancel)
	}
	for _, args := range append(steps, []string{"submodule", "--quiet", "update", "--init", "--recursive"}) {
		cmd := exec.CommandContext(ctx, "git", args...)
		cmd.Dir = tree
		cmd.Env = env
		cmd.WaitDelay = time.Second
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		out, err := cmd.CombinedOutput()
		if ctx.Err() != nil {
			return retry.AsTransient(fmt.Errorf("git took longer than git_timeout, %v", s.Config.GitTimeout))
		} else if err != nil {
			return retry.AsTransient(fmt.Errorf("git %s: %.500s", args[0], strings.Join(strings.Fields(string(out)), " ")))
		}
	}
	return nil
}

// gitEnv returns the environment for git. It carries the credentials, so that they appear neither in the process list nor in .git/config.
func (s *source) gitEnv() (env []string, address string, err error) {
	u := *s.url
	settings := [][2]string{
		{"protocol.allow", "never"}, {"protocol.http.allow", "always"}, {"protocol.https.allow", "always"},
		{"protocol.ssh.allow", "always"}, {"protocol.git.allow", "always"},
		{"http.sslVerify", strconv.FormatBool(!s.Artifact.GetterInsecure)}, {"http.lowSpeedLimit", "1"},
		{"http.lowSpeedTime", strconv.Itoa(int(s.Config.StallTimeout.Seconds()))},
	}
	switch header := "http." + u.Scheme + "://" + u.Host + ".extraHeader"; u.Scheme {
	case "file":
		root, _, err := s.local(&u)
		if err != nil {
			return nil, "", err
		}
		root.Close()
		// Allow the local path for this repository, but not for its submodules.
		settings = append(settings, [2]string{"protocol.file.allow", "user"})
	case "http", "https":
		password, _ := u.User.Password()
		if u.User != nil {
			settings = append(settings, [2]string{header, "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password))})
		}
		for name, value := range s.Artifact.GetterHeaders {
			settings = append(settings, [2]string{header, name + ": " + value})
		}
		u.User = nil
	}
	ssh := "ssh -o BatchMode=yes"
	if text := s.options["sshkey"]; text != "" {
		key, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, "", errors.New("sshkey is not in base64")
		}
		if err := os.WriteFile("key", key, 0o600); err != nil {
			return nil, "", err
		}
		ssh += ` -o IdentitiesOnly=yes -i "$TMPDIR/key"`
	}
	env = append(os.Environ(), "GIT_TERMINAL_PROMPT=0", "GIT_SSH_COMMAND="+ssh, "GIT_CONFIG_COUNT="+strconv.Itoa(len(settings)))
	for i, setting := range settings {
		env = append(env, fmt.Sprintf("GIT_CONFIG_KEY_%d=%s", i, setting[0]), fmt.Sprintf("GIT_CONFIG_VALUE_%d=%s", i, setting[1]))
	}
	if s.scp {
		return env, u.User.Username() + "@" + u.Host + ":" + strings.TrimPrefix(u.Path, "/"), nil
	}
	return env, u.String(), nil
}
