package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/faults"
)

// patience is for what takes milliseconds on an idle machine.
const patience = 2 * time.Minute

// agent is one agent process, running or not.
type agent struct {
	dir   string
	ports [3]int // http, rpc, serf
	args  []string
	cmd   *exec.Cmd
	done  chan struct{}
	log   output
	// unit is the control group that it runs in, if any.
	unit unit
	// crashed tells that it was killed: its tasks go on.
	crashed bool
	// serverOnly tells that it has no node to wait for.
	serverOnly bool
	// hasToolchains tells that its script loads the images of languages.
	hasToolchains bool
	// adjust, if set, changes cmd before it is started.
	adjust func()
}

// output is a log that is written and read at once.
type output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

// Write implements io.Writer.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

// tail is the end of the log.
func (o *output) tail() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	b := o.buf.Bytes()
	return string(b[max(0, len(b)-4000):])
}

// newAgent makes an agent with free ports. conf is a file of configuration, or "".
func newAgent(dir string, dev bool, conf string) (*agent, error) {
	a := &agent{dir: dir}
	var err error
	if a.ports, err = freePorts(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	text := fmt.Sprintf("ports {\n  http = %d\n  rpc  = %d\n  serf = %d\n  wan  = -1\n}\n", a.ports[0], a.ports[1], a.ports[2])
	if !dev {
		text += fmt.Sprintf("bind_addr = \"127.0.0.1\"\ndata_dir = %q\nleave_on_interrupt = true\n", filepath.Join(dir, "data"))
	}
	own := filepath.Join(dir, "own.hcl")
	if err := os.WriteFile(own, []byte(text), 0o600); err != nil {
		return nil, err
	}
	a.args = []string{"agent", "-config", own}
	if dev {
		a.args = append(a.args, "-dev")
	}
	if conf != "" {
		a.args = append(a.args, "-config", conf)
	}
	return a, nil
}

// devAgent starts a dev agent that ends with the test.
func devAgent(t *testing.T) *agent {
	a := succeed(newAgent(succeed(os.MkdirTemp("", "ste")), true, "")) // t.TempDir is too long for sockets
	t.Cleanup(func() {
		if err := errors.Join(a.close(), os.RemoveAll(a.dir)); err != nil {
			t.Error(err)
		}
	})
	if err := a.start(); err != nil {
		t.Fatal(err)
	}
	return a
}

// lastPort counts the ports that were handed out.
var lastPort atomic.Int32

// freePorts are ports that nobody listens on. Each is handed out once. They lie below those
// that the kernel gives to connections and the scheduler to tasks.
func freePorts() (ports [3]int, err error) {
	const first, last = 11000, 18000
	for i := 0; i < len(ports); {
		ports[i] = first + int(lastPort.Add(1))
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", ports[i]))
		if err == nil {
			l.Close()
			i++
		} else if ports[i] > last {
			return ports, err
		}
	}
	return ports, nil
}

func (a *agent) addr() string { return fmt.Sprintf("http://127.0.0.1:%d", a.ports[0]) }

// start starts it and waits until it has a leader and a node that is ready.
func (a *agent) start() error {
	program, args := faults.Binary, a.args
	if a.unit != nil {
		program, args = a.unit.run(program, args)
	}
	a.cmd = exec.Command(program, args...)
	a.cmd.Stdout, a.cmd.Stderr = &a.log, &a.log
	// A group of its own: an interrupt at the terminal reaches the tests first.
	a.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if a.adjust != nil {
		a.adjust()
	}
	if err := a.cmd.Start(); err != nil {
		return err
	}
	a.done, a.crashed = make(chan struct{}), false
	go func() {
		_ = a.cmd.Wait() // its state is looked at below
		close(a.done)
	}()
	client, err := api.New(api.Config{Address: a.addr()})
	if err != nil {
		return err
	}
	return a.await("a ready node", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		nodes, _, err := client.Nodes().List(ctx, &api.Query{Filter: `Status == "ready"`})
		return err == nil && (len(nodes) > 0 || a.serverOnly)
	})
}

// await polls until a condition holds; it fails when the agent ends meanwhile.
func (a *agent) await(what string, holds func() bool) error {
	for range faults.Attempts(patience) {
		if holds() {
			return nil
		}
		select {
		case <-a.done:
			return fmt.Errorf("waiting for %s, the agent ended: %v\n%s", what, a.cmd.ProcessState, a.log.tail())
		default:
		}
	}
	return fmt.Errorf("no %s within %v; the agent's log:\n%s", what, patience, a.log.tail())
}

func (a *agent) running() bool {
	if a.done == nil {
		return false
	}
	select {
	case <-a.done:
		return false
	default:
		return true
	}
}

// signal ends it and waits for its end. SIGINT must be a good end.
func (a *agent) signal(sig syscall.Signal) error {
	if !a.running() {
		return errors.New("the agent does not run")
	}
	send := a.cmd.Process.Signal
	if sig == syscall.SIGTERM && a.unit != nil {
		send = a.unit.signal
	}
	if err := send(sig); err != nil {
		return err
	}
	a.crashed = sig != syscall.SIGINT
	limit := patience
	if a.hasToolchains { // a dev agent deletes its images, and these have a gigabyte of small files
		limit = scriptTime
	}
	select {
	case <-a.done:
	case <-time.After(limit):
		_ = a.cmd.Process.Kill() // the error is told already
		<-a.done
		return fmt.Errorf("the agent did not end within %v:\n%s", limit, a.log.tail())
	}
	if sig == syscall.SIGINT && !a.cmd.ProcessState.Success() {
		return fmt.Errorf("the agent ended with %v:\n%s", a.cmd.ProcessState, a.log.tail())
	}
	return a.unit.empty()
}

// plugins are the processes of its plugins, as its log names them.
func (a *agent) plugins() (pids []int, err error) {
	a.log.mu.Lock()
	defer a.log.mu.Unlock()
	for _, m := range pluginPID.FindAllSubmatch(a.log.buf.Bytes(), -1) {
		pid, err := strconv.Atoi(string(m[1]))
		if err != nil {
			return nil, err
		}
		if command, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil && bytes.Contains(command, []byte("\x00__")) {
			pids = append(pids, pid) // one of an earlier start may be gone
		}
	}
	return pids, nil
}

var pluginPID = regexp.MustCompile(`msg="plugin is ready" .*pid=(\d+)`)

// close ends it with all of its tasks. One that was killed is started again for
// that, since tasks outlive agents.
func (a *agent) close() error {
	if !a.running() {
		if !a.crashed {
			return nil
		}
		if err := a.start(); err != nil {
			return err
		}
	}
	if err := a.signal(syscall.SIGINT); err != nil {
		return err
	}
	return a.unit.remove()
}
