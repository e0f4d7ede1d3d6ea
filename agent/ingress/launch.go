package ingress

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/sockpath"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// mainArg is the first argument of the proxy's process. The second is Config.Dir.
	mainArg = "__ingress"
	self    = "/proc/self/exe"
	// proxyUser is the user and group that the proxy runs as if the agent is root. Network policies recognize the proxy's traffic by it.
	proxyUser = plugins.IngressUser

	// logDir holds proxy.log and access.log.
	logDir = "log"
	// crashFile gets the standard error of the process, where Go reports a crash.
	crashFile     = "crash.log"
	maxCrashBytes = 1 << 20
	// newSocket is the name of the control socket until the process has an ID.
	newSocket = "starting"
)

// buildOf returns an identifier that changes whenever the binary does.
func buildOf(path string) string {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return path
	}
	return fmt.Sprint(st.Dev, st.Ino, st.Size, st.Mtim.Nano())
}

// launch starts a proxy without routes or ports.
func (r *Runner) launch(ctx context.Context) (*process, error) {
	user, err := r.prepareDir()
	if err != nil {
		return nil, err
	}
	control, err := listenControl(r.config.Dir)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	// Connect before starting the proxy. If the agent then dies, the proxy sees this connection close, and exits too.
	watch, err := dial(ctx, r.config.Dir, newSocket)
	if err != nil {
		return nil, err
	}
	child, err := r.spawn(control)
	control.Close() // otherwise the watch connection would stay open if the process exits
	if err != nil {
		watch.Close()
		return nil, err
	}
	r.setApart(child.Pid)
	p := newProcess(r.config.Dir, child.Pid)
	p.watch = watch
	err = os.Rename(filepath.Join(p.dir, newSocket), filepath.Join(p.dir, p.socketName()))
	if err == nil {
		start := &startup{Build: r.build, User: user, Attached: r.config.Attached}
		p.state, _, err = exchange(ctx, watch, request{Op: opStart, Start: start}, nil)
	}
	if err != nil {
		_ = child.Kill() // ignore the error: the process may already have exited
		p.await(child, r.config.Want)
		return nil, fmt.Errorf("%w (its output is in %s)", err, filepath.Join(p.dir, crashFile))
	}
	r.watchers.Go(func() { p.await(child, r.config.Want) })
	return p, nil
}

// prepareDir creates the proxy's directories. It returns the uid that the proxy should switch to, or 0 for none.
func (r *Runner) prepareDir() (user int, err error) {
	logs := filepath.Join(r.config.Dir, logDir)
	if err := os.MkdirAll(logs, 0o700); err != nil || os.Geteuid() != 0 {
		return 0, err
	}
	err = os.Lchown(logs, proxyUser, proxyUser)
	if errors.Is(err, unix.EINVAL) {
		r.config.Logger.Warn("the ingress proxy runs as the agent's user, because the user namespace lacks its own", "uid", proxyUser)
		return 0, nil
	}
	if err != nil {
		r.config.Logger.Warn("the ingress proxy may be unable to write its logs", "error", err)
	}
	return proxyUser, nil
}

func listenControl(dir string) (file *os.File, err error) {
	err = sockpath.Within(dir, newSocket, func(path string) error {
		_ = os.Remove(path) // left over if an agent died during a launch
		l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
		if err != nil {
			return err
		}
		defer l.Close()
		l.SetUnlinkOnClose(false)
		if err := os.Chmod(path, 0o600); err != nil {
			return err
		}
		file, err = l.File()
		return err
	})
	return file, err
}

func (r *Runner) spawn(control *os.File) (*os.Process, error) {
	path := filepath.Join(r.config.Dir, crashFile)
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if info, err := os.Stat(path); err == nil && info.Size() > maxCrashBytes {
		flags |= os.O_TRUNC
	}
	output, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	cmd := exec.Command(r.config.Program, mainArg, r.config.Dir)
	cmd.Args[0] = "steppe"
	// Make the log directory the working directory, because the proxy's user cannot traverse its parents.
	cmd.Dir = filepath.Join(r.config.Dir, logDir)
	cmd.Env = environment()
	cmd.Stderr = output
	cmd.ExtraFiles = []*os.File{control}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return cmd.Process, nil
}

// environment returns the proxy's environment. It omits most of the agent's variables, which may hold secrets.
func environment() []string {
	kept := []string{}
	for _, name := range strings.Fields("GODEBUG GOGC GOMAXPROCS GORACE GOCOVERDIR LD_LIBRARY_PATH SSL_CERT_DIR SSL_CERT_FILE TZ") {
		if value, set := os.LookupEnv(name); set {
			kept = append(kept, name+"="+value)
		}
	}
	return kept
}

// setApart moves a process out of the agent's control group, and takes away the agent's immunity to the OOM killer.
func (r *Runner) setApart(pid int) {
	scoreFile := fmt.Sprintf("/proc/%d/oom_score_adj", pid)
	if score, _ := os.ReadFile(scoreFile); bytes.HasPrefix(score, []byte("-")) {
		_ = os.WriteFile(scoreFile, []byte("0"), 0o644) // raising the OOM score fails only if the process has exited
	}
	if r.config.Attached || os.Geteuid() != 0 {
		return
	}
	files, err := cgroup.Detect().Apart()
	for _, file := range files {
		err = errors.Join(err, os.WriteFile(file, []byte(strconv.Itoa(pid)), 0o644))
	}
	if err != nil {
		r.config.Logger.Warn("the ingress proxy stays in the agent's control group, and may end with it", "error", err)
	}
}

// adopt takes over the proxy processes that an earlier run of the agent left running. Only its first call has an effect.
func (r *Runner) adopt(ctx context.Context) error {
	if r.adopted {
		return nil
	}
	files, err := os.ReadDir(r.config.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, file := range files {
		name, isSocket := strings.CutSuffix(file.Name(), socketSuffix)
		pid, err := strconv.Atoi(name)
		if !isSocket || err != nil || r.knows(pid) {
			continue
		}
		if err := r.attach(ctx, newProcess(r.config.Dir, pid)); err != nil {
			return err
		}
	}
	r.adopted = true
	return nil
}

func (r *Runner) attach(ctx context.Context, p *process) (err error) {
	p.watch, err = dial(ctx, p.dir, p.socketName())
	if errors.Is(err, unix.ECONNREFUSED) {
		return os.Remove(filepath.Join(p.dir, p.socketName()))
	}
	if err != nil {
		return err
	}
	p.state, _, err = exchange(ctx, p.watch, request{Op: opWatch}, nil)
	if ctx.Err() != nil {
		p.watch.Close()
		return ctx.Err()
	}
	r.watchers.Go(func() { p.await(nil, r.config.Want) })
	if err != nil { // the proxy hangs, or is exiting
		p.kill()
		p.awaitEnd(ctx, killTime)
		p.watch.Close()
		return nil
	}
	// Two proxies are serving if the agent died during a handover. Keep the one with more ports.
	if current := r.current.Load(); p.state.Retiring || current != nil && len(p.state.Listeners) <= len(current.state.Listeners) {
		r.retire(p)
		return nil
	}
	r.retireCurrent()
	r.current.Store(p)
	return nil
}
