package httpapi

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func TestHandshakeOfStreams(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.HandleStream(srv, msg.EventStream, func(_ context.Context, st *rpc.Stream[msg.EventBatch, msg.EventStreamRequest]) error {
			req, err := st.Recv()
			if err != nil {
				return err
			}
			return st.Send(&msg.EventBatch{Index: 3, JSON: []byte(`"token ` + req.AuthToken + `"`)})
		})
	})
	for first, want := range map[string]string{
		`{"version":1,"auth_token":"message"}`: "token message",
		`{"version":1,"auth_token":""}`:        "token header",
		`{"version":2,"auth_token":"message"}`: "the first message is not",
	} {
		conn := dial(t, h.URL+"/v1/event/stream?ws_handshake=true", http.Header{"X-Nomad-Token": {"header"}})
		err := conn.WriteMessage(websocket.TextMessage, []byte(first))
		var got, data []byte
		for err == nil {
			_, data, err = conn.ReadMessage()
			got = append(got, data...)
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("after %s: %q and %v, want %q", first, got, err, want)
		}
	}
}
