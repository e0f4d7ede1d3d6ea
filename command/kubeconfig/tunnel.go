package kubeconfig

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/model"
)

// CredentialProgram is the hidden command that runs Credential.
const CredentialProgram = "__kubectl"

const (
	pluginVersion = "client.authentication.k8s.io/v1"
	// credentialLife makes programs that keep running, such as k9s, come back soon after a tunnel has ended.
	credentialLife = 30 * time.Second
	// kubectlIdle is how long a tunnel that kubectl has opened stays without a connection.
	kubectlIdle = 10 * time.Minute

	portUsage = "the `port` of the tunnel on 127.0.0.1. Default: one that follows from the context's name."
)

// Tunnel is "context tunnel".
var Tunnel = &base.Command{
	Name: "context tunnel", Synopsis: "Open a local port that leads through SSH to the cluster's API",
	Long: `For other tools, such as Terraform, if the context goes through SSH. Steppe's own commands and kubectl do not need it. ` +
		`It prints the address, and stays until Ctrl-C. The port adds no token, so callers need their own, and the cluster's CA certificate.`,
	Example: "steppe context tunnel -port 4646",
	New:     func() base.Runner { return &tunnel{} },
}

// Credential is the plugin that kubectl runs for a context that goes through SSH. It opens the tunnel if need be, and prints the token.
var Credential = &base.Command{Name: CredentialProgram, Args: "CONTEXT PORT", MinArgs: 2, MaxArgs: 2, Offline: true, New: base.Plain(credential)}

// plugin is the exec section of a kubeconfig's user.
type plugin struct {
	APIVersion      string   `yaml:"apiVersion"`
	Command         string   `yaml:"command"`
	Args            []string `yaml:"args"`
	InteractiveMode string   `yaml:"interactiveMode"`
}

// localAddress returns where a context's tunnel listens. The default port lies below those that Steppe and systems hand out.
func localAddress(contextName string, port int) (string, error) {
	if port < 0 || port > model.MaxPort {
		return "", model.Errorf(model.CodeInvalid, "-port %d is no port: write a number up to %d", port, model.MaxPort)
	}
	return fmt.Sprint("127.0.0.1:", cmp.Or(port, 16000+int(crc32.ChecksumIEEE([]byte(contextName))%4000))), nil
}

// throughTunnel points a cluster's entry at the local end of the tunnel, and returns the user that opens it.
func throughTunnel(o *base.IO, to *cluster, port int) (*user, error) {
	local, err := localAddress(o.ContextName, port)
	if err != nil {
		return nil, err
	}
	at, err := url.Parse(o.Client.Config().Address)
	switch {
	case err != nil || at.Scheme != "https":
		return nil, errors.New("kubectl opens a tunnel only for a context with an https address: run steppe context tunnel, and give its address with -address")
	case o.Client.Config().Token != o.Login():
		return nil, errors.New("through SSH, kubectl uses the context's own token: leave out -token and STEPPE_TOKEN, or save yours with steppe login")
	}
	self, err := os.Executable()
	to.Server, to.ServerName = "https://"+local, cmp.Or(to.ServerName, at.Hostname())
	_, number, _ := strings.Cut(local, ":")
	// ssh asks on the terminal itself, so it needs none of kubectl's input.
	return &user{Exec: &plugin{pluginVersion, self, []string{CredentialProgram, o.ContextName, number}, "Never"}}, err
}

func credential(ctx context.Context, o *base.IO, args []string) error {
	all, err := base.ReadContexts()
	if err != nil {
		return err
	}
	c, err := all.Get(args[0])
	if err != nil {
		return err
	}
	at, err := url.Parse(c.Address)
	if err != nil || len(c.SSH) == 0 {
		return fmt.Errorf("context %s no longer goes through SSH: run steppe kubeconfig -merge again", args[0])
	}
	if c.Token+c.ClientCert == "" {
		return fmt.Errorf("context %s has no token: run steppe login -context %[1]s", args[0])
	}
	conf, err := api.TLSConfig{CACert: c.CACert, ClientCert: c.ClientCert, ClientKey: c.ClientKey, ServerName: cmp.Or(c.ServerName, at.Hostname())}.Load()
	if err != nil {
		return err
	}
	address := "https://127.0.0.1:" + args[1]
	if _, err := probe(ctx, address, conf, nil); err != nil {
		failure := startTunnel(ctx, o, args[0], args[1])
		if _, err := probe(ctx, address, conf, nil); err != nil { // another kubectl may have been faster, which is no failure
			return cmp.Or(failure, err)
		}
	}
	status := map[string]any{"token": c.Token, "expirationTimestamp": time.Now().Add(credentialLife).UTC().Format(time.RFC3339)}
	if c.ClientCert != "" {
		cert, certErr := os.ReadFile(c.ClientCert)
		key, keyErr := os.ReadFile(c.ClientKey)
		if err := errors.Join(certErr, keyErr); err != nil {
			return err
		}
		status["clientCertificateData"], status["clientKeyData"] = string(cert), string(key)
	}
	return o.PrintJSON(map[string]any{"apiVersion": pluginVersion, "kind": "ExecCredential", "status": status})
}

// startTunnel starts a tunnel that outlives this process, and waits until it listens. The tunnel gets none of this process's files,
// or a pipe behind kubectl would stay open as long as it runs.
func startTunnel(ctx context.Context, o *base.IO, contextName, port string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	output, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()
	cmd := exec.Command(self, "context", "tunnel", "-context", contextName, "-port", port, "-idle", kubectlIdle.String())
	cmd.Dir = os.TempDir()
	cmd.Stdout, cmd.Stderr = theirs, theirs
	if err := errors.Join(cmd.Start(), theirs.Close()); err != nil {
		return err
	}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if lines.Text() == "https://127.0.0.1:"+port {
			return nil
		}
		o.Say("%s", base.Clean(lines.Text()))
	}
	_ = cmd.Wait() // it has said why it has ended
	return cmp.Or(ctx.Err(), errors.New("the tunnel to the cluster did not open"))
}

type tunnel struct {
	port int
	idle time.Duration
}

func (t *tunnel) Flags(fs *flag.FlagSet) {
	fs.IntVar(&t.port, "port", 0, "T"+portUsage[1:])
	fs.DurationVar(&t.idle, "idle", 0, "Run unattended: ignore Ctrl-C, and end after this `duration` without a connection, or when the cluster is lost.")
}

func (t *tunnel) Run(ctx context.Context, o *base.IO, _ []string) error {
	if o.Tunnel == nil {
		return model.Errorf(model.CodeInvalid, "this is for a context that goes through SSH: see steppe context list")
	}
	local, err := localAddress(o.ContextName, t.port)
	if err != nil {
		return err
	}
	if _, err := o.Client.Cluster().Leader(ctx); model.CodeOf(err) == model.CodeUnavailable && !o.LacksLeader() {
		return err
	}
	at, _ := url.Parse(o.Client.Config().Address) // the client has accepted it
	agent := net.JoinHostPort(at.Hostname(), cmp.Or(at.Port(), strconv.Itoa(map[string]int{"http": 80, "https": 443}[at.Scheme])))
	l, err := net.Listen("tcp4", local)
	if err != nil {
		return fmt.Errorf("%w: choose another -port", err)
	}
	ctx, stop := context.WithCancel(ctx)
	var passing sync.WaitGroup
	defer passing.Wait()
	defer stop()
	context.AfterFunc(ctx, func() { _ = l.Close() })
	var open atomic.Int32
	used := func() {}
	if t.idle > 0 {
		signal.Ignore(os.Interrupt, syscall.SIGPIPE) // it shares the terminal of the kubectl that has started it, and outlives its output
		o.Tunnel.Batch.Store(true)
		timer := time.AfterFunc(t.idle, func() {
			if open.Load() == 0 {
				stop()
			}
		})
		used = func() { timer.Reset(t.idle) }
	}
	o.Print("%s://%s", at.Scheme, local)
	for caller, err := l.Accept(); err == nil; caller, err = l.Accept() {
		open.Add(1)
		passing.Go(func() {
			defer used()
			defer open.Add(-1)
			if err := pass(ctx, o.Tunnel, caller, agent); err != nil && ctx.Err() == nil {
				o.Say("%v", err)
				if t.idle > 0 {
					stop() // the next kubectl starts a tunnel that can ask for a passphrase
				}
			}
		})
	}
	if ctx.Err() == nil {
		return fmt.Errorf("%s accepts no more connections", local)
	}
	return nil
}

func pass(ctx context.Context, through *ssh.Tunnel, caller io.ReadWriteCloser, address string) error {
	defer caller.Close()
	defer context.AfterFunc(ctx, func() { _ = caller.Close() })()
	agent, err := through.Dial(ctx, "tcp", address)
	if err == nil {
		ssh.Splice(caller, agent)
	}
	return err
}
