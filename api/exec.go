package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/model"
)

const (
	// heartbeat keeps the websocket of a silent command open.
	heartbeat = 10 * time.Second
	// inputBytes is the most that one message carries of a command's input.
	inputBytes = 32 << 10
)

// Exec describes a command to run in a task, and its streams.
type Exec struct {
	Task    string // may be "" if the allocation has only one task
	Command []string
	// Action names an action of the task, which runs instead of Command.
	Action string
	// User ("name" or "uid", with or without ":group") and WorkDir replace the task's, and Env
	// is added to its variables. Agents and drivers that cannot do so refuse the command.
	User, WorkDir string
	Env           map[string]string
	// TTY gives the command a terminal. All that it writes goes to Stdout then.
	TTY bool
	// Stdin is the command's input, nil for none. A Read that is under way when the
	// command ends is not waited for.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Sizes, if not nil, delivers the size of the caller's terminal each time it changes.
	Sizes <-chan TerminalSize
}

// TerminalSize is the size of a terminal, in character cells.
type TerminalSize struct {
	Height int `json:"height"`
	Width  int `json:"width"`
}

// The websocket messages of an exec session. An empty one is a heartbeat.
type (
	execInput struct {
		Stdin *execData     `json:"stdin,omitempty"`
		Size  *TerminalSize `json:"tty_size,omitempty"`
	}
	execData struct {
		Data  []byte `json:"data,omitempty"`
		Close bool   `json:"close,omitempty"`
	}
	execOutput struct {
		Stdout, Stderr *execData
		Exited         bool
		Result         *struct {
			ExitCode int `json:"exit_code"`
		}
	}
)

// Exec runs a command in a task and returns its exit code. Cancelling ctx kills it.
func (a Allocations) Exec(ctx context.Context, id string, e Exec) (exitCode int, err error) {
	conn, err := a.execSocket(ctx, id, &e)
	if err != nil {
		return 0, err
	}
	s := &execSession{conn: conn}
	over, end := context.WithCancel(ctx)
	defer end()
	defer context.AfterFunc(ctx, func() { abort(conn) })()
	defer closeGracefully(conn)
	go s.input(e.Stdin)
	go s.keep(over, e.Sizes)
	return s.output(ctx, &e)
}

// execSocket opens the websocket for a command. If the user, directory or environment is overridden, the command
// is left out of the URL, and sent with the overrides in the first message.
func (a Allocations) execSocket(ctx context.Context, id string, e *Exec) (*websocket.Conn, error) {
	path := "/v1/client/allocation/" + esc(id) + "/exec"
	plain := e.User == "" && e.WorkDir == "" && len(e.Env) == 0
	if e.Action != "" {
		if !plain || len(e.Command) > 0 {
			return nil, model.Errorf(model.CodeInvalid, "an action runs as its job defines it: leave out Command, User, WorkDir and Env")
		}
		return a.c.Socket(ctx, path, params("task", e.Task, "action", e.Action, "tty", boolText(e.TTY)))
	}
	if plain {
		command, err := json.Marshal(e.Command)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "command: %w", err)
		}
		return a.c.Socket(ctx, path, params("task", e.Task, "command", string(command), "tty", boolText(e.TTY)))
	}
	conn, err := a.c.Socket(ctx, path, params("task", e.Task, "setup", "true", "tty", boolText(e.TTY)))
	if err != nil {
		return nil, err
	}
	// if this write fails, the next read reports the error
	_ = conn.WriteJSON(map[string]any{"command": e.Command, "user": e.User, "work_dir": e.WorkDir, "env": e.Env})
	return conn, nil
}

// execSession is the websocket of one running command. Writes fail only once the socket has closed, which the
// reader reports.
type execSession struct {
	mu   sync.Mutex
	conn *websocket.Conn
}

func (s *execSession) send(m execInput) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conn.WriteJSON(m)
}

// input forwards r to the command's stdin, and then closes that.
func (s *execSession) input(r io.Reader) {
	buf := make([]byte, inputBytes)
	for r != nil {
		n, err := r.Read(buf)
		if n > 0 && s.send(execInput{Stdin: &execData{Data: buf[:n]}}) != nil {
			return
		}
		if err != nil {
			break
		}
	}
	_ = s.send(execInput{Stdin: &execData{Close: true}})
}

// keep sends heartbeats and changes of the terminal size until the command has ended.
func (s *execSession) keep(over context.Context, sizes <-chan TerminalSize) {
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	for {
		var m execInput
		select {
		case <-over.Done():
			return
		case <-beat.C:
		case size, ok := <-sizes:
			if !ok {
				sizes = nil
				continue
			}
			m.Size = &size
		}
		if s.send(m) != nil {
			return
		}
	}
}

// output copies what the command writes until it has ended.
func (s *execSession) output(ctx context.Context, e *Exec) (exitCode int, err error) {
	for {
		_, data, err := s.conn.ReadMessage()
		if err != nil {
			return 0, closedBy(ctx, err)
		}
		var m execOutput
		if err := json.Unmarshal(data, &m); err != nil {
			return 0, model.Errorf(model.CodeInternal, "the agent sent an unexpected message: %w", err)
		}
		if err := errors.Join(write(e.Stdout, m.Stdout), write(e.Stderr, m.Stderr)); err != nil {
			return 0, err
		}
		if m.Exited && m.Result != nil {
			return m.Result.ExitCode, nil
		}
		if m.Stdout == nil && m.Stderr == nil {
			if err := parseSocketError(data); err != nil {
				return 0, err
			}
		}
	}
}

func write(w io.Writer, d *execData) error {
	if w == nil || d == nil || len(d.Data) == 0 {
		return nil
	}
	_, err := w.Write(d.Data)
	return err
}
