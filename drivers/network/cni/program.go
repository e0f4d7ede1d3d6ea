package cni

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// maxOutput bounds what is kept of a program's output, and maxMessage what an error quotes of it.
	maxOutput  = 1 << 20
	maxMessage = 500
	// pipeWait is how long a program's children may keep its output open after it has ended.
	pipeWait = time.Second
)

// library returns libcni's client for one call.
func (p *Provider) library(r *record, run *runner) *libcni.CNIConfig {
	path := slices.Clone(p.config.Path)
	for _, dir := range r.Path {
		seq.AddOnce(&path, dir)
	}
	return libcni.NewCNIConfigWithCacheDir(path, p.config.StateDir, run)
}

// check runs the CNI CHECK command, if the conflist's CNI version supports it.
func (p *Provider) check(ctx context.Context, r *record) error {
	list, err := r.list()
	if err != nil {
		return err
	}
	err = p.library(r, &runner{timeout: p.delTimeout}).CheckNetworkList(ctx, list, r.runtime(p.namespace(r.ID)))
	if errors.Is(err, libcni.ErrorCheckNotSupp) {
		return nil
	}
	return err
}

// runner runs CNI programs for libcni, whose own runner waits for ever if a child of the program hangs, and lets
// programs outlive the agent.
type runner struct {
	version.PluginDecoder
	timeout time.Duration
	// keepGoing collects errors in failures instead of returning them, so that libcni runs the remaining programs.
	keepGoing bool
	failures  []error
}

// FindInPath implements invoke.Exec.
func (r *runner) FindInPath(name string, dirs []string) (string, error) {
	path, err := findProgram(name, dirs)
	return path, r.outcome(err)
}

func findProgram(name string, dirs []string) (string, error) {
	path, err := invoke.FindInPath(name, dirs)
	if err != nil {
		return "", fmt.Errorf("the program %q is not in cni_path (%s): install it, or set cni_path", name, strings.Join(dirs, ":"))
	}
	return path, nil
}

func (r *runner) outcome(err error) error {
	if err != nil && r.keepGoing {
		r.failures = append(r.failures, err)
		return nil
	}
	return err
}

// ExecPlugin implements invoke.Exec.
func (r *runner) ExecPlugin(ctx context.Context, path string, input []byte, env []string) ([]byte, error) {
	if path == "" {
		return nil, nil // FindInPath has noted the failure
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	var stdout, stderr limitedBuffer
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = env
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	// Kill the program if the agent dies. Otherwise an ADD could still reserve an address after the next agent has run DEL.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = pipeWait
	runtime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
	err := cmd.Run()
	runtime.UnlockOSThread()
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return stdout.data, nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("%s did not finish within %s, and was killed", path, r.timeout)
	case ctx.Err() != nil:
		err = ctx.Err()
	default:
		err = fmt.Errorf("%s: %s", filepath.Base(path), complaint(err, stdout.data, stderr.data))
	}
	return nil, r.outcome(err)
}

// complaint returns a failed CNI program's error message, on one line.
func complaint(exit error, stdout, stderr []byte) string {
	var told types.Error
	text := exit.Error() + ": " + cmp.Or(string(stderr), string(stdout), "it printed nothing")
	if json.Unmarshal(stdout, &told) == nil && told.Msg != "" {
		text = told.Error()
	}
	return fmt.Sprintf("%.*s", maxMessage, strings.Join(strings.Fields(text), " "))
}

// limitedBuffer keeps the first maxOutput bytes.
type limitedBuffer struct{ data []byte }

// Write implements io.Writer.
func (b *limitedBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p[:min(len(p), maxOutput-len(b.data))]...)
	return len(p), nil
}
