package httpapi

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
)

// tell is a node whose commands print their setup.
func tell(_ context.Context, st *rpc.Stream[msg.ExecOutput, msg.ExecInput]) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	return st.Send(&msg.ExecOutput{Stdout: fmt.Append(nil, first.Start.Setup), Exited: true})
}

func TestExecSetup(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) { rpc.HandleStream(srv, msg.ClientExec, tell) })
	for want, e := range map[string]api.Exec{
		"&{[id] root /etc map[A:b]}": {User: "root", WorkDir: "/etc", Env: map[string]string{"A": "b"}},
		"not an absolute path":       {WorkDir: "etc"},
		"cannot be set":              {Env: map[string]string{"A=": ""}},
	} {
		var out strings.Builder
		e.Command, e.Stdout = []string{"id"}, &out
		_, err := clientOf(t, h.URL).Allocations().Exec(t.Context(), "0123", e)
		if got := fmt.Sprint(&out, err); !strings.Contains(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// TestExecWaitsForItsReader: the connection stays, because a heartbeat to a closed one would
// draw a reset that discards the unread output.
func TestExecWaitsForItsReader(t *testing.T) {
	t.Parallel()
	h := serverOn(t, func(srv *rpc.Server) { rpc.HandleStream(srv, msg.ClientExec, tell) })
	conn := dial(t, h.URL+`/v1/client/allocation/0123/exec?command=["id"]`, nil)
	for end := time.Now().Add(farewell + time.Second/2); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if err := conn.WriteMessage(websocket.TextMessage, []byte("{}")); err != nil {
			t.Fatal(err)
		}
	}
	if _, data, err := conn.ReadMessage(); err != nil || !strings.Contains(string(data), "stdout") {
		t.Errorf("%s, %v", data, err)
	}
}
