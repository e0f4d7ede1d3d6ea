package streams

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"

	"github.com/steppe-project/steppe/agent/kubeapi/relay"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/kubestatus"
	"github.com/steppe-project/steppe/model"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// written is the output of three runs, which began at 0, 20 and 40 ns.
var written = []msg.OutputChunk{
	{Time: 10, Data: []byte("first\n")},
	{Time: 30, Data: []byte("a\nb")}, {Time: 31, Data: []byte("\nc")},
	{Time: 50, Data: []byte("out\n")}, {Time: 51, Data: []byte("err\n"), Stderr: true},
}

func nodeOutput(_ context.Context, st *rpc.Stream[msg.OutputFrame, msg.OutputRequest]) error {
	req, err := st.Recv()
	if err != nil { // a test that has read enough hangs up while the next stream is being opened
		return err
	}
	f := &msg.OutputFrame{Cursor: "end", End: true}
	for _, c := range written {
		if c.Time >= req.Since && req.Cursor == "" {
			f.Chunks = append(f.Chunks, c)
		}
	}
	if req.Lines > 0 {
		f.Chunks = f.Chunks[len(f.Chunks)-int(req.Lines):]
	}
	return st.Send(f)
}

// nodeExec echoes its input, and exits with 3 at the end of that or at a terminal's size.
func nodeExec(ctx context.Context, st *rpc.Stream[msg.ExecOutput, msg.ExecInput]) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	start := first.Start
	if start.Attach { // the process has ended
		return nil
	}
	if start.Command[0] == "denied" {
		return model.Errorf(model.CodeDenied, "Permission denied to %s", rpc.CredentialOf(ctx).Secret)
	}
	for {
		in, err := st.Recv()
		switch {
		case err != nil:
			return err
		case in.Size != nil:
			return st.Send(&msg.ExecOutput{Stdout: fmt.Append(nil, *in.Size), Exited: true})
		case in.StdinEnd:
			return st.Send(&msg.ExecOutput{Stderr: fmt.Append(nil, start.Task, start.Command), Exited: true, ExitCode: 3})
		}
		_ = st.Send(&msg.ExecOutput{Stdout: in.Stdin})
	}
}

// nodeForward echoes at port 80.
func nodeForward(_ context.Context, st *rpc.Stream[msg.ForwardData, msg.ForwardData]) error {
	if must(st.Recv()).Start.Port != "80" {
		return errors.New("connection refused")
	}
	m, err := &msg.ForwardData{}, error(nil)
	for err == nil && st.Send(m) == nil && !m.End {
		m, err = st.Recv()
	}
	return err
}

// bothWays runs a test against a server, and through the relay of a client.
func bothWays(t *testing.T, test func(t *testing.T, address string)) {
	log := slog.New(slog.DiscardHandler)
	srv := rpc.NewServer(rpc.Config{Logger: log})
	rpc.HandleStream(srv, msg.ClientOutput, nodeOutput)
	rpc.HandleStream(srv, msg.ClientExec, nodeExec)
	rpc.HandleStream(srv, msg.ClientForward, nodeForward)
	pod := testPod()
	front := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var refusal *apierrors.StatusError
		if errors.As(Serve(w, r, srv.Caller(), r.URL.Path[1:], pod), &refusal) {
			kubestatus.Write(w, int(refusal.ErrStatus.Code), refusal.Error())
		}
	})
	rpc.HandleStream(srv, msg.KubernetesRelay, func(ctx context.Context, st *rpc.Stream[msg.RelayData, msg.RelayData]) error {
		return relay.Serve(ctx, st, front, log)
	})
	for name, handler := range map[string]http.Handler{"server": front, "client": relay.New(srv.Caller(), log)} {
		t.Run(name, func(t *testing.T) {
			web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				handler.ServeHTTP(w, r.WithContext(rpc.WithCredential(r.Context(), rpc.Credential{Secret: "ann"})))
			}))
			defer web.Close()
			test(t, web.URL)
		})
	}
}

func testPod() Pod {
	state := &model.TaskState{State: model.TaskRunning, Restarts: 2, StartedAt: time.Now().Add(time.Hour), Events: []*model.TaskEvent{
		{Type: model.EventStarted, Time: 11},
		{Type: model.EventRestarting, Time: 20}, {Type: model.EventStarted, Time: 35},
		{Type: model.EventRestarting, Time: 40}, {Type: model.EventStarted, Time: 55},
	}}
	waits := *state
	waits.State = model.TaskPending
	states := map[string]*model.TaskState{"web": state, "crashes": &waits, "once": {State: model.TaskRunning, StartedAt: state.StartedAt}, "new": nil}
	return Pod{
		Object: &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"},
			Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "web", Args: []string{"/bin/bash"}, Stdin: true, TTY: true}}}},
		Alloc: &model.Allocation{ID: "a", TaskStates: states},
		Task: func(name string) *model.Task {
			if _, ok := states[name]; !ok {
				return nil
			}
			return &model.Task{Name: name}
		},
	}
}

func TestLogsAndRefusals(t *testing.T) {
	bothWays(t, func(t *testing.T, address string) {
		for request, want := range map[string]string{
			"log":                                 "out\nerr\n",
			"log?tailLines=1":                     "err\n",
			"log?tailLines=0&follow=true":         "",
			"log?limitBytes=5":                    "out\ne",
			"log?sinceSeconds=1":                  "",
			"log?previous=true":                   "a\nb\nc",
			"log?previous=true&tailLines=2":       "b\nc",
			"log?previous=true&container=crashes": "out\nerr\n",
			"log?previous=true&timestamps=true":   "1970-01-01T00:00:00.000000030Z a\n1970-01-01T00:00:00.000000030Z b\n1970-01-01T00:00:00.000000031Z c",
			"log?previous=true&container=once":    "400 previous terminated container",
			"log?container=new":                   "400 is waiting to start",
			"log?container=x":                     "400 choose one of: [web]",
			"log?tailLines=-1":                    "400 tailLines must be",
			"log?sinceTime=noon":                  "400 is not a time",
			"log?sinceSeconds=1&sinceTime=x":      "400 at most one",
			"exec?stdout=true":                    "400 no command",
			"exec?command=sh":                     "400 at least one of",
			"exec?command=sh&stdout=true":         "400 this is a stream",
			"portforward":                         "400 this is a stream",
		} {
			resp := must(http.Get(address + "/" + request))
			got := string(must(io.ReadAll(resp.Body)))
			resp.Body.Close()
			part, refused := strings.CutPrefix(want, "400 ")
			if refused != (resp.StatusCode == 400) || refused && !strings.Contains(got, part) || !refused && got != want {
				t.Errorf("%s: got %d %q, want %q", request, resp.StatusCode, got, want)
			}
		}
	})
}

type sizes chan *remotecommand.TerminalSize

func (s sizes) Next() *remotecommand.TerminalSize { return <-s }

func TestExecAndAttach(t *testing.T) {
	executors := map[string]func(string) (remotecommand.Executor, error){
		"websocket": func(u string) (remotecommand.Executor, error) {
			return remotecommand.NewWebSocketExecutor(&rest.Config{}, "GET", u)
		},
		"spdy": func(u string) (remotecommand.Executor, error) {
			return remotecommand.NewSPDYExecutor(&rest.Config{}, "POST", must(url.Parse(u)))
		},
	}
	large := strings.Repeat("0123456789", 30_000)
	bothWays(t, func(t *testing.T, address string) {
		for name, executor := range executors {
			for _, c := range []struct{ request, stdin, want string }{
				{"exec?command=cat&command=-&stdin=true", large, large + "|web[cat -]|command terminated with exit code 3"},
				{"exec?command=cat", "", "|web[cat]|command terminated with exit code 3"},
				{"exec?command=sh&tty=true", "", "{24 80}||<nil>"},
				{"exec?command=denied", "", "||Permission denied to ann"},
				{"attach?container=web", "", "out\n|err\n|<nil>"},
				{"attach?container=web&stdin=true", "input", "out\n|err\n|<nil>"},
			} {
				var stdout, stderr bytes.Buffer
				size := make(sizes, 1)
				size <- &remotecommand.TerminalSize{Width: 80, Height: 24}
				close(size)
				options := remotecommand.StreamOptions{Stdout: &stdout, Stderr: &stderr, Tty: strings.Contains(c.request, "tty"), TerminalSizeQueue: size}
				if c.stdin != "" {
					options.Stdin = strings.NewReader(c.stdin)
				}
				err := must(executor(address+"/"+c.request+"&stdout=true&stderr=true")).StreamWithContext(t.Context(), options)
				if got := fmt.Sprintf("%s|%s|%v", &stdout, &stderr, err); got != c.want {
					t.Errorf("%s, %s: got %.200q, want %.200q", name, c.request, got, c.want)
				}
			}
		}
	})
}

func TestOldWebsockets(t *testing.T) {
	bothWays(t, func(t *testing.T, address string) {
		for request, want := range map[string]string{"log": "out\nerr\n", "exec?command=sh&stderr=1": "\x02web[sh]\x03command terminated with exit code 3"} {
			dialer := websocket.Dialer{Subprotocols: []string{"binary.k8s.io", channelsV1}}
			conn, _, err := dialer.Dial("ws"+strings.TrimPrefix(address, "http")+"/"+request, nil)
			got, err := io.ReadAll(&tunnel{socket: must(conn, err)})
			conn.Close()
			if string(got) != want || !websocket.IsCloseError(err, websocket.CloseNormalClosure) {
				t.Errorf("%s: got %q and %v, want %q and a normal end", request, got, err, want)
			}
		}
	})
}

func TestPortForward(t *testing.T) {
	bothWays(t, func(t *testing.T, address string) {
		u := must(url.Parse(address + "/portforward"))
		transport, upgrader, err := spdy.RoundTripperFor(&rest.Config{})
		plain := spdy.NewDialer(must(upgrader, err), &http.Client{Transport: transport}, "POST", u)
		tunnelled := must(portforward.NewSPDYOverWebsocketDialer(u, &rest.Config{}))
		for _, open := range []func(chan struct{}) (*portforward.PortForwarder, error){
			func(ready chan struct{}) (*portforward.PortForwarder, error) {
				return portforward.NewOnAddresses(plain, []string{"127.0.0.1"}, []string{":80", ":81"}, t.Context().Done(), ready, nil, nil)
			},
			func(ready chan struct{}) (*portforward.PortForwarder, error) {
				return portforward.NewOnAddresses(tunnelled, []string{"127.0.0.1"}, []string{":80", ":81"}, t.Context().Done(), ready, nil, nil)
			},
		} {
			ready, over := make(chan struct{}), make(chan error, 1)
			forwarder := must(open(ready))
			go func() { over <- forwarder.ForwardPorts() }()
			select {
			case <-ready:
			case err := <-over:
				t.Fatal(err)
			}
			ports := must(forwarder.GetPorts())
			for _, text := range []string{"ping", strings.Repeat("0123456789", 30_000)} {
				if got := exchange(ports[0].Local, text); got != text {
					t.Errorf("got %d bytes back of %d", len(got), len(text))
				}
			}
			exchange(ports[1].Local, "")
			if err := <-over; !errors.Is(err, portforward.ErrLostConnectionToPod) {
				t.Errorf("a closed port: %v", err)
			}
		}
	})
}

// exchange sends text and the end of its input to a port, and returns the answer.
func exchange(port uint16, text string) string {
	conn := must(net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(port)}))
	defer conn.Close()
	go func() {
		_, _ = io.WriteString(conn, text)
		_ = conn.CloseWrite()
	}()
	answer, _ := io.ReadAll(conn)
	return string(answer)
}
