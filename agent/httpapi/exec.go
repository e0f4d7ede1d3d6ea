package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"path"
	"strings"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// The JSON messages of the exec websocket, in the form that existing API clients use. An empty one is a heartbeat.
type (
	execInput struct {
		Stdin *execData `json:"stdin"`
		Size  *struct {
			Height int `json:"height"`
			Width  int `json:"width"`
		} `json:"tty_size"`
	}
	execData struct {
		Data  []byte `json:"data,omitempty"`
		Close bool   `json:"close,omitempty"`
	}
	execOutput struct {
		Stdout *execData   `json:"stdout,omitempty"`
		Stderr *execData   `json:"stderr,omitempty"`
		Exited bool        `json:"exited,omitempty"`
		Result *execResult `json:"result,omitempty"`
	}
	execResult struct {
		ExitCode int `json:"exit_code"`
	}
)

// execStart reads from the request what is to run in an allocation.
func (q *request) execStart(id string) (start *msg.ExecStart, handshake bool, err error) {
	start = &msg.ExecStart{QueryOptions: q.query, AllocID: id, Task: q.param("task"), Action: q.param("action")}
	setup, err := q.flag("setup")
	if err != nil {
		return nil, false, err
	}
	switch {
	case start.Action != "" && setup:
		return nil, false, bad("an action runs as its job defines it: leave out setup")
	case start.Action != "": // ignore the command: with an action, Nomad clients send a placeholder
		start.JobID = q.r.PathValue("id")
		start.Group = q.param("group")
	case setup:
		start.Setup = &msg.ExecSetup{} // sent later in a message, because variables may be secret and URLs get logged
	default:
		if err := json.Unmarshal([]byte(q.param("command")), &start.Command); err != nil {
			return nil, false, bad("command is a JSON list of texts: %v", err)
		}
		if err := checkSetup(&msg.ExecSetup{Command: start.Command}); err != nil {
			return nil, false, err
		}
	}
	if start.TTY, err = q.flag("tty"); err != nil {
		return nil, false, err
	}
	if handshake, err = q.flag("ws_handshake"); err != nil {
		return nil, false, err
	}
	return start, handshake, q.wantsSocket()
}

func checkSetup(s *msg.ExecSetup) error {
	if len(s.Command) == 0 || s.Command[0] == "" {
		return bad(msg.NoCommand)
	}
	if s.WorkDir != "" && !path.IsAbs(s.WorkDir) {
		return bad("the working directory %q is not an absolute path", s.WorkDir)
	}
	for name, value := range s.Env {
		if name == "" || strings.ContainsAny(name, "=\x00") || strings.Contains(value, "\x00") {
			return bad("the variable %q cannot be set: a name is not empty and has no =, and nothing has a null byte", name)
		}
	}
	return nil
}

func (s *Server) allocExec(q *request) (any, error) {
	id, err := q.allocID()
	if err != nil {
		return nil, err
	}
	return s.exec(q, id)
}

func (s *Server) jobAction(q *request) (any, error) {
	if q.param("action") == "" || q.param("allocID") == "" {
		return nil, bad("name the action and its allocation with the parameters action and allocID")
	}
	return s.exec(q, q.param("allocID"))
}

func (s *Server) jobActions(q *request) (any, error) {
	job, err := s.getJob(q)
	if err != nil {
		return nil, err
	}
	return orEmpty(job.(*model.Job).Actions()), nil
}

// exec runs a command in a task's environment. After the websocket upgrade, errors are sent as close frames.
func (s *Server) exec(q *request, allocID string) (any, error) {
	start, handshake, err := q.execStart(allocID)
	if err != nil {
		return nil, err
	}
	s.sockets.Add(1)
	defer s.sockets.Done()
	ctx, cancel := context.WithCancelCause(q.r.Context())
	defer cancel(nil)
	k, err := q.socket(ctx, cancel)
	if err != nil {
		return nil, err
	}
	k.end(k.exec(q, start, handshake))
	return nil, errDone
}

func (k *socket) exec(q *request, start *msg.ExecStart, handshake bool) error {
	if handshake {
		token, err := k.handshake()
		if err != nil {
			return err
		}
		start.AuthToken = cmp.Or(token, start.AuthToken)
	}
	if start.Setup != nil {
		if err := k.firstMessage(start.Setup); err != nil {
			return bad(`with setup=true a message {"command": [...], "user": "", "work_dir": "", "env": {}} comes first: %v`, err)
		}
		if err := checkSetup(start.Setup); err != nil {
			return err
		}
	}
	st, err := msg.ClientExec.Open(q.credit(k.ctx, start.AuthToken), q.callerFor(start.AllocID))
	if err != nil {
		return err
	}
	// The stream is not closed here, because the reader may still use it. It ends with ctx.
	if err := ended(st.Send(&msg.ExecInput{Start: start})); err != nil {
		return err
	}
	k.listen(func(data []byte) error {
		var in execInput
		if err := json.Unmarshal(data, &in); err != nil {
			return bad("a message that is not understood: %v", err)
		}
		hand(st, &in)
		return nil
	})
	return k.execOutput(st, start.TTY)
}

// hand forwards a client's message to the node, and drops heartbeats.
func hand(st *rpc.Stream[msg.ExecInput, msg.ExecOutput], in *execInput) {
	out := &msg.ExecInput{}
	if in.Stdin != nil {
		out.Stdin, out.StdinEnd = in.Stdin.Data, in.Stdin.Close
	}
	if in.Size != nil {
		out.Size = &msg.TerminalSize{Height: in.Size.Height, Width: in.Size.Width}
	}
	if len(out.Stdin) > 0 || out.StdinEnd || out.Size != nil {
		_ = st.Send(out) // if the stream has ended, Recv tells why
	}
}

// execOutput sends the command's output to the websocket until the command exits.
func (k *socket) execOutput(st *rpc.Stream[msg.ExecInput, msg.ExecOutput], tty bool) error {
	for {
		m, err := st.Recv()
		if err != nil {
			if ended(err) == nil {
				return model.Errorf(model.CodeInternal, "the node did not tell how the command ended")
			}
			return err
		}
		var out []execOutput
		if len(m.Stdout) > 0 {
			out = append(out, execOutput{Stdout: &execData{Data: m.Stdout}})
		}
		if len(m.Stderr) > 0 {
			out = append(out, execOutput{Stderr: &execData{Data: m.Stderr}})
		}
		if m.Exited {
			if !tty {
				out = append(out, execOutput{Stderr: &execData{Close: true}})
			}
			out = append(out, execOutput{Stdout: &execData{Close: true}}, execOutput{Exited: true, Result: &execResult{m.ExitCode}})
		}
		for _, o := range out {
			if err := k.conn.WriteJSON(o); err != nil {
				return err
			}
		}
		if m.Exited {
			return nil
		}
	}
}

// allocForward connects to a port of an allocation. Binary messages carry the bytes; an empty one closes that
// direction. If the port refuses the connection, the answer is a plain HTTP error and no websocket is opened.
func (s *Server) allocForward(q *request) (any, error) {
	id, err := q.allocID()
	if err != nil {
		return nil, err
	}
	start := &msg.ForwardStart{QueryOptions: q.query, AllocID: id, Task: q.param("task"), Port: q.param("port")}
	if start.Port == "" {
		return nil, bad("no port is named")
	}
	if err := q.wantsSocket(); err != nil {
		return nil, err
	}
	s.sockets.Add(1)
	defer s.sockets.Done()
	ctx, cancel := context.WithCancelCause(q.r.Context())
	defer cancel(nil)
	st, err := msg.ClientForward.Open(ctx, q.callerFor(id))
	if err != nil {
		return nil, err
	}
	if err := ended(st.Send(&msg.ForwardData{Start: start})); err != nil {
		return nil, err
	}
	if _, err := st.Recv(); err != nil {
		return nil, err
	}
	k, err := q.socket(ctx, cancel)
	if err != nil {
		return nil, err
	}
	k.listen(func(data []byte) error {
		_ = st.Send(&msg.ForwardData{Data: data, End: len(data) == 0}) // if the stream has ended, Recv tells why
		return nil
	})
	k.end(k.forwardOutput(st))
	return nil, errDone
}

func (k *socket) forwardOutput(st *rpc.Stream[msg.ForwardData, msg.ForwardData]) error {
	for {
		m, err := st.Recv()
		if err != nil {
			return ended(err)
		}
		if len(m.Data) > 0 {
			if err := k.conn.WriteMessage(websocket.BinaryMessage, m.Data); err != nil {
				return err
			}
		}
		if m.End {
			if err := k.conn.WriteMessage(websocket.BinaryMessage, nil); err != nil {
				return err
			}
		}
	}
}
