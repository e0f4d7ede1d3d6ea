// Package artifact fetches the files of a task's artifact blocks: by http, https or git, or
// from the node's disk.
//
// Contract and invariants:
//
//   - A process of its own downloads and unpacks. Landlock lets it write only to a staging
//     directory inside the task's.
//   - Network policies do not take that process for one of root's.
//   - Nothing reaches the destination before all of it is verified.
//   - Headers, passwords and queries are in no error and no process list.
//
// Example:
//
//	err := artifact.Fetch(ctx, config, dir, "web", &model.TaskArtifact{GetterSource: url, RelativeDest: "web/local"})
package artifact

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Config holds the operator's settings for artifact downloads. A limit of 0 means unlimited.
type Config struct {
	HTTPTimeout, GitTimeout time.Duration
	// StallTimeout aborts a download that receives no data for this long.
	StallTimeout          time.Duration
	MaxBytes, MaxUnpacked int64
	MaxFiles              int
	// LocalPaths are the directories of the node that jobs may copy from.
	LocalPaths []string
	// Env lists the agent's environment variables to pass to the fetcher process, besides those for proxies and TLS.
	Env        []string
	Unconfined bool
}

// request is the input of the fetcher process, read from its stdin.
type request struct {
	Config   Config
	Artifact *model.TaskArtifact
}

// response is the output of the fetcher process. Path is the file or directory to move to the destination.
type response struct {
	Path, Error string
	Permanent   bool
}

const inherited = "PATH HOME HTTP_PROXY HTTPS_PROXY NO_PROXY http_proxy https_proxy no_proxy SSL_CERT_FILE SSL_CERT_DIR"

// Fetch downloads an interpolated artifact to its RelativeDest, a path in the allocation's directory. Transient errors are
// marked plugins.Recoverable.
func Fetch(ctx context.Context, c Config, dir *allocdir.Dir, task string, a *model.TaskArtifact) error {
	root, err := dir.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	stage := path.Join(task, allocdir.Private, "artifact")
	if secrets := path.Join(task, allocdir.Secrets); subpath.Within(a.RelativeDest, secrets) {
		stage = path.Join(secrets, ".artifact") // download into secrets/, which is in memory
	}
	if err := errors.Join(root.RemoveAll(stage), root.Mkdir(stage, 0o700)); err != nil {
		return plugins.Recoverable(err)
	}
	defer root.RemoveAll(stage)
	got, err := launch(ctx, request{c, a}, filepath.Join(dir.Path(), stage))
	if err != nil {
		return err
	}
	if !filepath.IsLocal(got) {
		return fmt.Errorf("%q leads out of the artifact", got)
	}
	if err := restoreGroup(root, path.Join(stage, got)); err != nil {
		return plugins.Recoverable(err)
	}
	return install(root, task, path.Join(stage, got), a)
}

// mayRunErrands reports whether the agent is root and can switch to the group id plugins.ErrandGroup, which may not be mapped
// in a user namespace.
var mayRunErrands = sync.OnceValue(func() bool {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	was, _ := unix.SetfsgidRetGid(plugins.ErrandGroup) // setfsgid reports no errors, so the next call's result shows if it worked
	taken, _ := unix.SetfsgidRetGid(was)
	return os.Geteuid() == 0 && taken == plugins.ErrandGroup
})

// restoreGroup changes the group of the downloaded files to the agent's. The fetcher process created them with a different one,
// plugins.ErrandGroup.
func restoreGroup(root *os.Root, from string) error {
	if _, err := root.Readlink(from); err == nil || !mayRunErrands() {
		return nil // a symlink needs no chown, because install rejects it
	}
	return fs.WalkDir(root.FS(), from, func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return root.Lchown(name, -1, os.Getegid())
	})
}

// launch runs the fetcher process in the staging directory, and returns the path of its result.
func launch(ctx context.Context, o request, stage string) (string, error) {
	input, err := json.Marshal(o)
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, self, mainArg)
	if !o.Config.Unconfined {
		cmd.Args = append(cmd.Args, confineArg)
	}
	cmd.Args[0] = "steppe"
	cmd.Dir = stage
	cmd.Stdin = bytes.NewReader(input)
	cmd.Env = []string{"TMPDIR=" + stage}
	for _, name := range append(strings.Fields(inherited), o.Config.Env...) {
		if value, ok := os.LookupEnv(name); ok {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	if mayRunErrands() {
		cmd.SysProcAttr.Credential = &syscall.Credential{Gid: plugins.ErrandGroup, NoSetGroups: true}
	}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // kill the whole process group, to include git
	output, err := cmd.Output()
	var out response
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case err != nil || json.Unmarshal(output, &out) != nil:
		return "", plugins.Recoverable(fmt.Errorf("the download process ended without a result: %v", err))
	case out.Permanent:
		return "", errors.New(out.Error)
	case out.Error != "":
		return "", plugins.Recoverable(errors.New(out.Error))
	}
	return out.Path, nil
}
