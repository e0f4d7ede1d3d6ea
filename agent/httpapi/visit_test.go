package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// cat is a node whose commands write their input back, tell their size, and exit with 3.
func cat(_ context.Context, st *rpc.Stream[msg.ExecOutput, msg.ExecInput]) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	if first.Start.Task == "missing" {
		return model.Errorf(model.CodeNotFound, "%s", first.Start.Command[0])
	}
	if err := st.Send(&msg.ExecOutput{Stderr: []byte(first.Start.AuthToken + "!")}); err != nil {
		return err
	}
	for {
		m, err := st.Recv()
		if err != nil {
			return err
		}
		if m.StdinEnd {
			return st.Send(&msg.ExecOutput{Exited: true, ExitCode: 3})
		}
		out := m.Stdin
		if m.Size != nil {
			out, _ = json.Marshal(m.Size)
		}
		if err := st.Send(&msg.ExecOutput{Stdout: out}); err != nil {
			return err
		}
	}
}

func dial(t *testing.T, url string, header http.Header) *websocket.Conn {
	t.Helper()
	conn, resp, err := websocket.DefaultDialer.Dial("ws"+strings.TrimPrefix(url, "http"), header)
	if err != nil {
		t.Fatal(err, resp)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// TestExecMessages: what travels is what clients of the API know, to the letter.
func TestExecMessages(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) { rpc.HandleStream(srv, msg.ClientExec, cat) })
	conn := dial(t, h.URL+`/v1/client/allocation/0123/exec?task=t&tty=false&command=["cat"]&ws_handshake=true`, nil)
	for _, m := range []string{
		`{"version":1,"auth_token":"me"}`, `{}`, `{"stdin":{"data":"YQo="}}`, `{"tty_size":{"height":5,"width":7}}`,
		`{"stdin":{"close":true}}`, `{"stdin":{"data":"YQo="}}`,
	} {
		if err := conn.WriteMessage(websocket.TextMessage, []byte(m)); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{
		`{"stderr":{"data":"bWUh"}}`, `{"stdout":{"data":"YQo="}}`, `{"stdout":{"data":"eyJIZWlnaHQiOjUsIldpZHRoIjo3fQ=="}}`,
		`{"stderr":{"close":true}}`, `{"stdout":{"close":true}}`, `{"exited":true,"result":{"exit_code":3}}`,
	} {
		if _, got, err := conn.ReadMessage(); err != nil || strings.TrimSpace(string(got)) != want {
			t.Fatalf("%s %v, want %s", got, err, want)
		}
	}
	if _, _, err := conn.ReadMessage(); !websocket.IsCloseError(err, websocket.CloseNormalClosure) {
		t.Error(err)
	}
}

func TestExecErrors(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) { rpc.HandleStream(srv, msg.ClientExec, cat) })
	base := h.URL + "/v1/client/allocation/0123/exec?task=missing&command="
	conn := dial(t, base+`["task%20not%20found"]`, nil)
	var err error
	for err == nil {
		_, _, err = conn.ReadMessage()
	}
	if closed := (*websocket.CloseError)(nil); !errors.As(err, &closed) || closed.Code != 1011 || closed.Text != "task not found" {
		t.Error(err)
	}
	conn = dial(t, h.URL+`/v1/client/allocation/0123/exec?task=t&command=["cat"]`, nil)
	if err := conn.WriteMessage(websocket.TextMessage, []byte("nonsense")); err != nil {
		t.Fatal(err)
	}
	for err = nil; err == nil; {
		_, _, err = conn.ReadMessage()
	}
	if !strings.Contains(err.Error(), "not understood") {
		t.Error(err)
	}
	for query, want := range map[string]string{`["x"]`: "websocket", `[]`: "no command", `x`: "JSON list"} {
		if resp, body := do(t, "GET", base+query, ""); resp.StatusCode != 400 || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", query, resp.StatusCode, body)
		}
	}
	// A page from elsewhere must not run commands by its reader's browser.
	_, resp, err := websocket.DefaultDialer.Dial("ws"+strings.TrimPrefix(base, "http")+`["x"]`, http.Header{"Origin": {"http://elsewhere.example"}})
	if err == nil || resp.StatusCode != http.StatusForbidden {
		t.Error(err, resp)
	}
	// Our client reads texts that a close frame has no room for.
	c, long := clientOf(t, h.URL), strings.Repeat("wörter ", 40)
	_, err = c.Allocations().Exec(t.Context(), "0123", api.Exec{Task: "missing", Command: []string{long}})
	if err == nil || err.Error() != long || model.CodeOf(err) != model.CodeNotFound {
		t.Error(err)
	}
}

func clientOf(t *testing.T, url string) *api.Client {
	t.Helper()
	c, err := api.New(api.Config{Address: url, Token: "me"})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestExecByClient(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) { rpc.HandleStream(srv, msg.ClientExec, cat) })
	secure := httptest.NewUnstartedServer(h.Config.Handler)
	secure.EnableHTTP2 = true // which websockets do without
	secure.StartTLS()
	defer secure.Close()
	c, err := api.New(api.Config{Address: secure.URL, TLS: api.TLSConfig{SkipVerify: true}})
	if err != nil {
		t.Fatal(err)
	}
	if code, err := c.Allocations().Exec(t.Context(), "0123", api.Exec{Task: "t", Command: []string{"cat"}}); err != nil || code != 3 {
		t.Errorf("by TLS: %d %v", code, err)
	}
	var out, errOut bytes.Buffer
	big := strings.Repeat("0123456789", 50_000)
	code, err := clientOf(t, h.URL).Allocations().Exec(t.Context(), "0123", api.Exec{
		Task: "t", Command: []string{"cat"}, Stdin: strings.NewReader(big), Stdout: &out, Stderr: &errOut,
	})
	if err != nil || code != 3 || out.String() != big || errOut.String() != "me!" {
		t.Errorf("%d %v %d bytes %q", code, err, out.Len(), &errOut)
	}
	ctx, cancel := context.WithCancel(t.Context())
	r, _ := io.Pipe()
	_, err = clientOf(t, h.URL).Allocations().Exec(ctx, "0123",
		api.Exec{Task: "t", Command: []string{"cat"}, Stdin: r, Stderr: writerFunc(func() { cancel() })})
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// TestCallerOfADeafCommand: a caller that leaves is noticed also while nobody reads what
// it sends.
func TestCallerOfADeafCommand(t *testing.T) {
	ended := make(chan struct{})
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.HandleStream(srv, msg.ClientExec, func(ctx context.Context, _ *rpc.Stream[msg.ExecOutput, msg.ExecInput]) error {
			<-ctx.Done()
			close(ended)
			return ctx.Err()
		})
	})
	ctx, cancel := context.WithCancel(t.Context())
	full := &endless{then: cancel}
	_, err := clientOf(t, h.URL).Allocations().Exec(ctx, "0123", api.Exec{Command: []string{"sleep"}, Stdin: full})
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	<-ended
}

// endless is an input that never ends. It calls then once all buffers on the way are full.
type endless struct {
	then func()
	once sync.Once
}

func (e *endless) Read(p []byte) (int, error) {
	e.once.Do(func() { time.AfterFunc(200*time.Millisecond, e.then) })
	return len(p), nil
}

type writerFunc func()

func (f writerFunc) Write(p []byte) (int, error) { f(); return len(p), nil }

// TestForward: bytes arrive as they were, each direction ends by itself, and a refused
// connection is an error in words.
func TestForward(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.HandleStream(srv, msg.ClientForward, func(_ context.Context, st *rpc.Stream[msg.ForwardData, msg.ForwardData]) error {
			first, err := st.Recv()
			if err != nil {
				return err
			}
			if first.Start.Port == "81" {
				return model.Errorf(model.CodeUnavailable, "connection refused")
			}
			if err := st.Send(&msg.ForwardData{}); err != nil {
				return err
			}
			n := 0
			for {
				m, err := st.Recv()
				if err != nil {
					return err
				}
				n += len(m.Data)
				if m.End {
					break
				}
			}
			if first.Start.Port == "82" {
				return model.Errorf(model.CodeUnavailable, "it broke off")
			}
			if err := st.Send(&msg.ForwardData{Data: []byte{byte(n >> 16)}}); err != nil {
				return err
			}
			return st.Send(&msg.ForwardData{End: true})
		})
	})
	calls := clientOf(t, h.URL).Allocations()
	if _, err := calls.Connect(t.Context(), "0123", "", "81"); err == nil || err.Error() != "connection refused" {
		t.Error(err)
	}
	for port, want := range map[string]string{"80": "", "82": "it broke off"} {
		conn, err := calls.Connect(t.Context(), "0123", "", port)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write(make([]byte, 3<<16)); err != nil {
			t.Error(err)
		}
		if err := conn.CloseWrite(); err != nil {
			t.Error(err)
		}
		got, err := io.ReadAll(conn)
		if want == "" && (err != nil || !bytes.Equal(got, []byte{3})) || want != "" && (err == nil || err.Error() != want) {
			t.Errorf("%s: %v %v", port, got, err)
		}
		if err := conn.Finish(); (err == nil) != (want == "") {
			t.Errorf("%s: %v", port, err)
		}
	}
}

func TestImages(t *testing.T) {
	image := &msg.Image{Digest: "sha256:1", Names: []string{"a"}, Size: 9}
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.HandleStream(srv, msg.ClientImagePull, func(_ context.Context, st *rpc.Stream[msg.ImagePullReport, msg.ImagePullRequest]) error {
			r, err := st.Recv()
			if err != nil || r.Ref == "none" {
				return errors.Join(err, model.Errorf(model.CodeInvalid, "no such image"))
			}
			if err := st.Send(&msg.ImagePullReport{Done: 4, Total: 9}); err != nil || r.Ref == "cut" {
				return errors.Join(err, model.Errorf(model.CodeUnavailable, "the registry is gone"))
			}
			return st.Send(&msg.ImagePullReport{Image: image})
		})
		rpc.HandleStream(srv, msg.ClientImageLoad, func(_ context.Context, st *rpc.Stream[msg.ImagesResponse, msg.ImageLoadPart]) error {
			n := 0
			for {
				m, err := st.Recv()
				if errors.Is(err, io.EOF) {
					return st.Send(&msg.ImagesResponse{Images: []*msg.Image{{Digest: "sha256:2", Size: int64(n)}}})
				}
				if err != nil {
					return err
				}
				n += len(m.Data)
				if bytes.HasPrefix(m.Data, []byte("junk")) {
					return model.Errorf(model.CodeInvalid, "this is not an image archive")
				}
			}
		})
	})
	const node = "00000000-0000-4000-8000-000000000001"
	images, ctx := clientOf(t, h.URL).Images(), t.Context()
	var seen int64
	if got, err := images.Pull(ctx, node, "a", func(done, _ int64) { seen = done }); err != nil || got.Digest != "sha256:1" || seen != 4 {
		t.Errorf("%+v %v %d", got, err, seen)
	}
	for ref, want := range map[string]string{"none": "no such image", "cut": "the registry is gone"} {
		if _, err := images.Pull(ctx, node, ref, nil); err == nil || err.Error() != want {
			t.Errorf("%s: %v", ref, err)
		}
	}
	if got, err := images.Load(ctx, node, bytes.NewReader(make([]byte, 1_000_000))); err != nil || len(got) != 1 || got[0].Size != 1_000_000 {
		t.Errorf("%+v %v", got, err)
	}
	junk := append([]byte("junk"), make([]byte, 8<<20)...)
	if _, err := images.Load(ctx, node, bytes.NewReader(junk)); err == nil || err.Error() != "this is not an image archive" {
		t.Error(err)
	}
	if _, err := images.List(ctx, ""); err == nil || !strings.Contains(err.Error(), "name a node") {
		t.Error(err)
	}
}
