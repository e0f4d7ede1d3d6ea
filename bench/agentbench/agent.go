package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/bench/proc"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// startPatience bounds how long the agent may take to be ready, and to end.
const startPatience = 30 * time.Second

// tailBytes is how much of the agent's log an error shows.
const tailBytes = 2000

// agent is the measured agent.
type agent struct {
	dir  string
	bin  string
	http string
	cmd  *exec.Cmd
	api  *api.Client
	done chan error
}

// startAgent starts an agent on free ports and waits until its drivers are healthy. It is a dev agent or, if
// secure is true, a node configured by steppe init. settings are added to its configuration.
func startAgent(ctx context.Context, steppe string, secure bool, settings string) (_ *agent, err error) {
	a := &agent{done: make(chan error, 1)}
	if a.dir, err = os.MkdirTemp("", "steppe-bench-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(a.dir))
		}
	}()
	a.bin = filepath.Join(a.dir, "steppe")
	if err := copyFile(steppe, a.bin); err != nil {
		return nil, err
	}
	ports, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	conf := filepath.Join(a.dir, "ports.hcl")
	text := fmt.Sprintf("leave_on_interrupt = true\nports {\n  http = %d\n  rpc = %d\n  serf = %d\n}\n", ports[0], ports[1], ports[2])
	if err := os.WriteFile(conf, []byte(text+settings), 0o600); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(a.dir, "agent.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	a.http = fmt.Sprintf("http://127.0.0.1:%d", ports[0])
	args := []string{"agent", "-dev", "-config", conf}
	token := ""
	if secure {
		if token, err = a.initCluster(ctx); err != nil {
			return nil, err
		}
		args = []string{"agent", "-config", filepath.Join(a.dir, "config"), "-config", conf}
	}
	a.cmd = exec.Command(a.bin, args...)
	a.cmd.Stdout, a.cmd.Stderr = log, log
	a.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if a.api, err = api.New(api.Config{Address: a.http, Token: token}); err != nil {
		return nil, err
	}
	if err := a.cmd.Start(); err != nil {
		return nil, err
	}
	go func() { a.done <- a.cmd.Wait() }()
	if err := a.ready(ctx); err != nil {
		return nil, errors.Join(err, a.stop())
	}
	return a, nil
}

// initCluster has steppe init write a configuration, and returns the operator's token.
func (a *agent) initCluster(ctx context.Context) (token string, err error) {
	cmd := exec.CommandContext(ctx, a.bin, "init", "-no-start", "-bind", "127.0.0.1",
		"-config-dir", filepath.Join(a.dir, "config"), "-data-dir", filepath.Join(a.dir, "data"))
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+a.dir) // so that the user's saved token is not overwritten
	out, err := cmd.CombinedOutput()
	found := regexp.MustCompile(`_TOKEN=(\S+)`).FindSubmatch(out)
	if err != nil || found == nil {
		return "", fmt.Errorf("steppe init: %v: %s", err, out)
	}
	return string(found[1]), nil
}

func (a *agent) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	for {
		nodes, _, err := a.api.Nodes().List(ctx, nil)
		if err == nil && len(nodes) == 1 && nodes[0].Status == model.NodeStatusReady {
			for _, d := range nodes[0].Drivers {
				if d.Healthy {
					return nil
				}
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the agent did not become ready: %s", a.tail())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// settlePatience is how long to wait for a driver to become healthy once another one is.
const settlePatience = 5 * time.Second

// driver reports whether the agent has the named driver and it is healthy.
func (a *agent) driver(ctx context.Context, name string) (bool, error) {
	for end := time.Now().Add(settlePatience); ; {
		nodes, _, err := a.api.Nodes().List(ctx, nil)
		if err != nil || len(nodes) != 1 {
			return false, err
		}
		if d := nodes[0].Drivers[name]; d != nil && d.Healthy {
			return true, nil
		}
		if time.Now().After(end) {
			return false, nil
		}
		if !wake.Sleep(ctx, 50*time.Millisecond) {
			return false, ctx.Err()
		}
	}
}

// stop stops the agent and removes its files.
func (a *agent) stop() error {
	if err := a.cmd.Process.Signal(os.Interrupt); err != nil {
		return err
	}
	var err error
	select {
	case err = <-a.done:
	case <-time.After(startPatience):
		err = errors.Join(errors.New("the agent did not end on SIGINT"), a.cmd.Process.Kill())
		<-a.done
	}
	return errors.Join(err, os.RemoveAll(a.dir))
}

func (a *agent) tail() string {
	b, err := os.ReadFile(filepath.Join(a.dir, "agent.log"))
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-tailBytes):])
}

// usage is the total resource usage of all processes that run the agent's binary.
type usage struct {
	agent, drivers, shims float64 // PSS in MB
	anonymous             float64 // the part of the PSS that no file backs
	processes             int     // number of agent, driver and shim processes
}

func (u usage) total() float64 { return u.agent + u.drivers + u.shims }

// usage reads /proc for every process that runs the agent's binary.
func (a *agent) usage() (usage, error) {
	var u usage
	self, err := os.Stat(a.bin)
	if err != nil {
		return u, err
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return u, err
	}
	for _, e := range entries {
		dir := filepath.Join("/proc", e.Name())
		exe, err := os.Stat(filepath.Join(dir, "exe"))
		if err != nil || !os.SameFile(self, exe) {
			continue
		}
		pss, err := proc.Memory(dir, "Pss")
		if err != nil {
			continue // the process has just exited
		}
		anonymous, err := proc.Memory(dir, "Pss_Anon")
		if err != nil {
			continue
		}
		cmdline, err := os.ReadFile(filepath.Join(dir, "cmdline"))
		if err != nil {
			continue
		}
		words := strings.Split(string(cmdline), "\x00")
		switch {
		case slices.Contains(words, "__driver"), slices.Contains(words, "__network"):
			u.drivers += pss
		case slices.Contains(words, "agent"):
			u.agent += pss
		default:
			u.shims += pss
		}
		u.anonymous += anonymous
		u.processes++
	}
	return u, nil
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	// Drop the copied file from the page cache, to measure memory as on a freshly booted machine. A file that was just written
	// is cached in large folios, which are mapped whole.
	return errors.Join(err, out.Sync(), unix.Fadvise(int(out.Fd()), 0, 0, unix.FADV_DONTNEED), out.Close())
}

// freePorts asks the system for n ports that were free a moment ago.
func freePorts(n int) ([]int, error) {
	var ports []int
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}
