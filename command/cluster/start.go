//go:build linux

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/packaging"
)

const (
	unit          = "steppe.service"
	unitFile      = "/etc/systemd/system/" + unit // written only if no OS package provides a unit file
	logFile       = "agent.log"
	startPatience = time.Minute
)

// bySystemd reports whether the machine's systemd unit runs the agent with this configuration.
func (m *machine) bySystemd() bool {
	return m.configDir == systemConfig && os.Geteuid() == 0 && durable.Exists("/run/systemd/system")
}

func (m *machine) startLine() string {
	if m.bySystemd() && systemctl("cat", unit) == nil {
		return "systemctl enable --now steppe"
	}
	return "steppe agent -background -config " + hint.Word(m.configDir)
}

func systemctl(args ...string) error {
	if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// stopService stops the agent that the OS package has started. Its tasks keep running.
func (m *machine) stopService() error {
	if !m.bySystemd() || systemctl("cat", unit) != nil {
		return nil
	}
	return systemctl("stop", unit)
}

// disableService keeps the agent from starting again.
func (m *machine) disableService() error {
	if !m.bySystemd() || systemctl("cat", unit) != nil {
		return nil
	}
	err := systemctl("disable", "--now", unit)
	_ = systemctl("reset-failed", unit) // it fails unless the unit had failed
	return err
}

// ownsUnit reports whether init or join wrote the unit's file.
func (m *machine) ownsUnit() bool {
	text, _ := os.ReadFile(unitFile)
	header, _, _ := strings.Cut(packaging.Unit, "ExecStart=")
	return strings.HasPrefix(string(text), header)
}

func (m *machine) removeService() error {
	if !m.bySystemd() || !m.ownsUnit() {
		return nil
	}
	if err := os.Remove(unitFile); err != nil {
		return err
	}
	return systemctl("daemon-reload")
}

// process is an agent that was started.
type process struct {
	where string // how it runs, as shown to the user
	ended func() bool
	stop  func()
	log   func() []byte
}

func startService(binary string) (*process, error) {
	if systemctl("cat", unit) != nil { // installed without the package
		text := strings.Replace(packaging.Unit, "/usr/bin/steppe", strconv.Quote(strings.ReplaceAll(binary, "%", "%%")), 1)
		if err := durable.WriteFile(unitFile, []byte(text), 0o644); err != nil {
			return nil, err
		}
		if err := systemctl("daemon-reload"); err != nil {
			return nil, err
		}
	}
	return &process{
		where: "as the service steppe (log: journalctl -u steppe)",
		ended: func() bool { return systemctl("is-active", unit) != nil },
		stop:  func() { _ = systemctl("stop", unit) },
		log: func() []byte {
			out, _ := exec.Command("journalctl", "-u", unit, "-n", "20", "-o", "cat").Output()
			return out
		},
	}, systemctl("enable", "--now", unit)
}

func (m *machine) startDetached(binary string) (*process, error) {
	log, err := os.OpenFile(m.dir().Path(logFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(binary, "agent", "-config", m.configDir)
	cmd.Dir = "/"
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Env = base.WithoutSecrets(os.Environ())
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	life, end := context.WithCancel(context.Background())
	go func() {
		defer end()
		_ = cmd.Wait() // the agent's log has the reason for the exit
	}()
	return &process{
		where: fmt.Sprintf("as process %d (log: %s).\nAfter a reboot, start it with: %s", cmd.Process.Pid, log.Name(), m.startLine()),
		ended: func() bool { return life.Err() != nil },
		stop: func() {
			_ = cmd.Process.Signal(syscall.SIGTERM)
			<-life.Done()
		},
		log: func() []byte {
			out, _ := os.ReadFile(log.Name())
			return out
		},
	}, nil
}

// ownClient returns a client of this machine's agent, with the operator's token.
func (m *machine) ownClient() (*api.Client, error) {
	// Use TLS even on loopback, because another program could be listening on the port and would get the token.
	addr, _ := m.localHost()
	return api.New(api.Config{Address: "https://" + addr, Token: m.token, Dial: direct,
		TLS: api.TLSConfig{CACert: m.dir().Path(trust.CAFile), ServerName: "localhost"}})
}

// start starts the agent and waits until works returns nil. If that does not happen, it stops the agent again.
func (m *machine) start(ctx context.Context, o *base.IO, works func(context.Context, *api.Client) error) error {
	c, err := m.ownClient()
	binary, binaryErr := os.Executable()
	if err := cmp.Or(err, binaryErr); err != nil {
		return err
	}
	launch := m.startDetached
	if m.bySystemd() {
		launch = startService
	}
	p, err := launch(binary)
	if err != nil {
		return err
	}
	m.started = p
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	for ctx.Err() == nil {
		time.Sleep(pollEvery)
		fault := works(ctx, c)
		if p.ended() {
			err = errors.New("it has ended")
			break
		} else if fault == nil {
			o.Say("The agent runs %s", p.where)
			return nil
		} else if err == nil || ctx.Err() == nil {
			err = fault
		}
	}
	lines := strings.Split(strings.TrimSpace(string(p.log())), "\n")
	p.stop()
	return fmt.Errorf("the agent does not work: %v. Its log ends:\n  %s\n"+
		"Remove the cause and run this command again; -help lists options for ports and addresses",
		cmp.Or(err, ctx.Err()), strings.Join(lines[max(len(lines)-6, 0):], "\n  "))
}

// member returns an error that says why the agent is not yet a working cluster member, or nil. It needs no token.
func (m *machine) member(ctx context.Context, c *api.Client) error {
	var roles map[string]struct{ Pending string }
	if _, err := c.Get(ctx, "/v1/agent/health", nil, &roles); err != nil {
		return fmt.Errorf("%s (agents need each other's gossip port, TCP and UDP, and the servers' rpc port)", healthText(err))
	}
	for _, r := range roles {
		if r.Pending != "" {
			return errors.New(r.Pending)
		}
	}
	return nil
}

// healthText turns the JSON response of an unhealthy agent into a sentence.
func healthText(err error) string {
	var roles map[string]struct {
		OK      bool
		Message string
	}
	var faults []string
	_ = json.Unmarshal([]byte(err.Error()), &roles) // other errors are plain text already
	for _, role := range seq.SortedKeys(roles) {
		if !roles[role].OK {
			faults = append(faults, fmt.Sprintf("as a %s, %s", role, roles[role].Message))
		}
	}
	return cmp.Or(strings.Join(faults, "; "), err.Error())
}
