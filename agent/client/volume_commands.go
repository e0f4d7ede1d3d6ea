package client

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/steppe-project/steppe/agent/client/taskexec"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// runInTask implements volume.Copier.Exec.
func (c *Client) runInTask(ctx context.Context, allocID, task string, command []string, output func([]byte)) (exitCode int, err error) {
	noInput := func() (*msg.ExecInput, error) { return nil, io.EOF }
	err = c.execute(ctx, allocID, task, command, noInput, func(out *msg.ExecOutput) error {
		output(out.Stdout)
		output(out.Stderr)
		exitCode = out.ExitCode
		return nil
	})
	return exitCode, err
}

// converse implements volume.Copier.Converse. The caller closes in once it has returned.
func (c *Client) converse(ctx context.Context, allocID, task string, command []string, in io.Reader, out io.Writer) error {
	const saidBytes = 500
	input := func() (*msg.ExecInput, error) {
		part := make([]byte, 4<<10)
		n, err := in.Read(part)
		return &msg.ExecInput{Stdin: part[:n]}, err
	}
	var said []byte
	return c.execute(ctx, allocID, task, command, input, func(m *msg.ExecOutput) (err error) {
		said = append(said, m.Stderr...)
		said = said[max(0, len(said)-saidBytes):]
		if m.Exited && m.ExitCode != 0 {
			return fmt.Errorf("exit code %d: %s", m.ExitCode, strings.ToValidUTF8(strings.TrimSpace(string(said)), "?"))
		}
		if len(m.Stdout) > 0 {
			_, err = out.Write(m.Stdout)
		}
		return err
	})
}

func (c *Client) execute(ctx context.Context, allocID, task string, command []string,
	input func() (*msg.ExecInput, error), output func(*msg.ExecOutput) error,
) error {
	r, err := c.allocs.Get(allocID)
	if err != nil {
		return err
	}
	live, err := runningTask(ctx, r, task)
	if err != nil {
		return err
	}
	d, err := r.Driver(ctx, *live)
	if err != nil {
		return err
	}
	return taskexec.Run(ctx, d, live.ID, taskexec.WithEnv(&msg.ExecStart{Command: command}, live.Env), input, output)
}
