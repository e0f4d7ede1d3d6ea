package cri

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/spdystream"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/plugins"
)

func (t *podTask) mayExec(command []string) error {
	switch {
	case t.ended():
		return errors.New("the task is not running")
	case len(command) == 0:
		return errors.New("no command to run")
	}
	return nil
}

// ExecTask implements plugins.ExecTasker.
func (d *Driver) ExecTask(ctx context.Context, id string, command []string, timeout time.Duration) (*plugins.ExecResult, error) {
	t := d.inPod(id)
	if t == nil {
		return d.Driver.ExecTask(ctx, id, command, timeout)
	}
	if err := t.mayExec(command); err != nil {
		return nil, err
	}
	if timeout > 0 { // at its own timeout, containerd kills the command but still waits for its children
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	r, err := d.runtime.ExecSync(ctx, &api.ExecSyncRequest{ContainerId: t.container, Cmd: command, Timeout: seconds(timeout)})
	if err != nil {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return nil, failed("run the command", err)
	}
	bounded := func(output []byte) []byte { return output[:min(len(output), plugins.MaxExecOutput)] }
	return &plugins.ExecResult{Stdout: bounded(r.Stdout), Stderr: bounded(r.Stderr), Exit: plugins.ExitResult{ExitCode: int(r.ExitCode)}}, nil
}

// ExecTaskStreaming implements plugins.ExecTasker. The runtime answers with the address of its streaming server.
func (d *Driver) ExecTaskStreaming(ctx context.Context, id string, opts *plugins.ExecOptions) (*plugins.ExitResult, error) {
	t := d.inPod(id)
	if t == nil {
		return d.Driver.ExecTaskStreaming(ctx, id, opts)
	}
	if err := t.mayExec(opts.Command); err != nil {
		return nil, err
	}
	if opts.User != "" || opts.WorkDir != "" || len(opts.Env) > 0 {
		return nil, errors.New("a command in a pod of another runtime has the task's user, directory and environment: leave out -u, -w and -env")
	}
	r, err := d.runtime.Exec(ctx, &api.ExecRequest{
		ContainerId: t.container, Cmd: opts.Command, Tty: opts.TTY, Stdin: true, Stdout: true, Stderr: !opts.TTY,
	})
	if err != nil {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return nil, failed("run the command", err)
	}
	exit, err := stream(ctx, r.Url, opts)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("the runtime cannot run the command: %w", err))
	}
	return exit, nil
}

// upgraded is the connection of an HTTP request that has switched protocols.
type upgraded struct {
	net.Conn
	body io.Reader // has what the client has read ahead
}

func (u upgraded) Read(p []byte) (int, error) { return u.body.Read(p) }

// dialStreams opens Kubernetes' remote command protocol. It uses SPDY, because the WebSocket of older runtimes cannot end the input.
func dialStreams(ctx context.Context, url string) (net.Conn, error) {
	var conn net.Conn
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) { conn = i.Conn }})
	q, err := http.NewRequestWithContext(traced, http.MethodPost, url, nil)
	if err != nil {
		return nil, err
	}
	q.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"SPDY/3.1"}, "X-Stream-Protocol-Version": {"v4.channel.k8s.io"}}
	answer, err := new(http.Transport).RoundTrip(q)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusSwitchingProtocols {
		conn.Close()
		return nil, fmt.Errorf("its streaming server answers %s", answer.Status)
	}
	return upgraded{conn, answer.Body}, nil
}

// stream connects a command's streams, and returns its exit.
func stream(ctx context.Context, url string, opts *plugins.ExecOptions) (*plugins.ExitResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := dialStreams(ctx, url)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	session, err := spdystream.NewConnection(conn, false)
	if err != nil {
		return nil, err
	}
	go session.Serve(spdystream.NoOpStreamHandler) // ends with the connection
	last := "stderr"
	if opts.TTY {
		last = "resize"
	}
	streams := map[string]*spdystream.Stream{}
	for _, kind := range []string{"error", "stdin", "stdout", last} {
		if streams[kind], err = session.CreateStream(http.Header{"Streamtype": {kind}}, nil, false); err != nil {
			return nil, err
		}
		if err := streams[kind].WaitTimeout(callTimeout); err != nil {
			return nil, err
		}
	}
	go func() { // ends when the caller closes its input, which it does after the command
		_, _ = io.Copy(streams["stdin"], cmp.Or[io.Reader](opts.Stdin, strings.NewReader("")))
		streams["stdin"].Close()
	}()
	if opts.TTY {
		go resize(ctx, opts.Resize, streams["resize"])
	}
	var output sync.WaitGroup
	for kind, to := range map[string]io.Writer{"stdout": opts.Stdout, "stderr": opts.Stderr} {
		if from := streams[kind]; from != nil {
			output.Go(func() {
				if _, err := io.Copy(cmp.Or(to, io.Discard), from); err != nil {
					cancel()
					_, _ = io.Copy(io.Discard, from) // a stream that nobody reads would block the others
				}
			})
		}
	}
	defer output.Wait()
	return exitOf(streams["error"])
}

func resize(ctx context.Context, sizes <-chan plugins.TermSize, to io.Writer) {
	for {
		select {
		case size, open := <-sizes:
			if !open || json.NewEncoder(to).Encode(size) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// exitOf reads the Status with which a command ends.
func exitOf(from io.Reader) (*plugins.ExitResult, error) {
	var end struct {
		Status, Message string
		Details         struct {
			Causes []struct{ Reason, Message string }
		}
	}
	text, err := io.ReadAll(from)
	if err != nil || json.Unmarshal(text, &end) != nil {
		return nil, errors.New("the connection has ended before the command")
	}
	if end.Status == "Success" {
		return &plugins.ExitResult{}, nil
	}
	for _, cause := range end.Details.Causes {
		if code, err := strconv.Atoi(cause.Message); err == nil && cause.Reason == "ExitCode" {
			return &plugins.ExitResult{ExitCode: code}, nil
		}
	}
	return nil, errors.New(end.Message)
}
