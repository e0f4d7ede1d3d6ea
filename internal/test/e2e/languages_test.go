package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/model"
)

const (
	// indexHost is reserved for documentation, and exists only in the script's network namespace.
	indexHost = "198.51.100.1"
	// reaction is how long an app gets to break off a request after a stop has begun, before the request may end.
	reaction = time.Second
	// largerThanBuffers is a number of bytes that cannot all be on their way to a client that does not read.
	largerThanBuffers = 64 << 20
)

// packageIndex serves the script's directory index, and lists what was asked for in index.log.
// It also keeps an app's request for /hold waiting, until the script closes the channel that it gets from held.
type packageIndex struct {
	dir  string
	held chan chan struct{}
}

// ServeHTTP implements http.Handler.
func (x *packageIndex) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/hold" {
		release := make(chan struct{})
		select {
		case x.held <- release:
			<-release
		case <-r.Context().Done():
		}
		fmt.Fprint(w, "released")
		return
	}
	log, err := os.OpenFile(filepath.Join(x.dir, "index.log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer log.Close()
	fmt.Fprintln(log, r.URL.Path)
	http.FileServer(http.Dir(filepath.Join(x.dir, "index"))).ServeHTTP(w, r)
}

// languageCommands returns the commands of one script that share its index.
func languageCommands(all map[string]func(*testscript.TestScript, bool, []string)) map[string]func(*testscript.TestScript, bool, []string) {
	x := &packageIndex{held: make(chan chan struct{})}
	all["toolchains"], all["inside"], all["form"], all["graceful"] = x.cmdToolchains, cmdInside, cmdForm, x.cmdGraceful
	return all
}

// cmdToolchains loads images into the running agent, and starts the index. That must get its address after the agent has started,
// because builds are kept from the node's own.
func (x *packageIndex) cmdToolchains(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 1, "toolchains IMAGE...")
	for _, name := range args {
		ts.Check(ts.Exec("steppe", "image", "load", filepath.Join(ts.Getenv("TOOLCHAINS"), name+".tar")))
	}
	ts.Check(ts.Exec("ip", "link", "add", "outside", "type", "bridge"))
	ts.Check(ts.Exec("ip", "address", "add", indexHost+"/32", "dev", "outside"))
	x.dir = ts.MkAbs(".")
	ts.Check(os.MkdirAll(ts.MkAbs("index"), 0o755))
	listener, err := net.Listen("tcp", indexHost+":81")
	ts.Check(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: x}}
	server.Start()
	ts.Defer(func() {
		server.CloseClientConnections()
		server.Close()
		ts.Check(exec.Command("ip", "link", "delete", "outside").Run())
	})
	ts.Setenv("INDEX", server.URL)
}

// cmdInside runs a script with an image's tools, to fill the index and to write lock files. The script's directory is /mnt there.
// What it asks of the index is forgotten.
func cmdInside(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "inside IMAGE SCRIPT")
	const enter = `cd "$TOOLCHAINS/$0" && mount --bind "$WORK" mnt && mount -t tmpfs tmpfs tmp && mount -t proc proc proc && exec chroot . ` +
		`env -i -C /mnt PATH=/usr/local/bin:/usr/bin HOME=/tmp LANG=C.UTF-8 INDEX="$INDEX" bash -eu "$1"`
	ts.Check(ts.Exec("unshare", "--mount", "--pid", "--fork", "sh", "-c", enter, args[0], args[1]))
	ts.Check(os.RemoveAll(ts.MkAbs("index.log")))
}

func cmdForm(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "form URL TEXT")
	script, err := filepath.Abs("testdata/builds/languages/form.sh")
	ts.Check(err)
	ts.Check(ts.Exec(script, args...))
}

// cmdGraceful stops an app's instance twice, each time with a request in flight, which must get its whole answer. The first request
// goes through the ingress, which delays the signal for it. The second goes to the instance itself, which so has it open at the signal.
// The URL is that of a page which asks for the index's /hold, or of a file that is too large for the buffers on its way.
func (x *packageIndex) cmdGraceful(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "graceful APP URL")
	client, err := api.New(api.Config{Address: ts.Getenv("STEPPE_ADDR"), Namespace: ts.Getenv("STEPPE_NAMESPACE")})
	ts.Check(err)
	ctx, stopped := context.Background(), ""
	for _, direct := range []bool{false, true} {
		var instance *model.ServiceRegistration
		eventually(ts, "a healthy instance", func() bool {
			all, _, err := client.Services().OfJob(ctx, args[0], nil)
			ts.Check(err)
			all = seq.Select(all, func(s *model.ServiceRegistration) bool { return s.AllocID != stopped && s.Status == model.CheckPassing })
			if len(all) == 1 {
				instance = all[0]
			}
			return instance != nil
		})
		reached := func(event string) *model.TaskEvent { return taskEvent(ts, client, instance.AllocID, event) }
		request, err := http.NewRequest(http.MethodGet, args[1], nil)
		ts.Check(err)
		if direct {
			request.Header.Set("X-Forwarded-Proto", request.URL.Scheme)
			request.URL.Scheme, request.URL.Host = "http", net.JoinHostPort(instance.Address, strconv.Itoa(instance.Port))
		}
		x.during(ts, request, func() {
			_, err := client.Allocations().Stop(ctx, instance.AllocID, false)
			ts.Check(err)
			if direct {
				eventually(ts, "the signal", func() bool { return reached(model.EventKilling) != nil })
			}
			time.Sleep(reaction)
		})
		eventually(ts, "the end of the instance", func() bool { return reached(model.EventTerminated) != nil })
		if end := reached(model.EventTerminated); end.Signal == int(syscall.SIGKILL) || end.ExitCode == 128+int(syscall.SIGKILL) {
			ts.Fatalf("the instance did not end by itself: %s", end.DisplayMessage)
		}
		stopped = instance.AllocID
	}
}

// during calls a function while a request is in flight.
func (x *packageIndex) during(ts *testscript.TestScript, request *http.Request, do func()) {
	authority := x509.NewCertPool()
	if request.URL.Scheme == "https" {
		authority.AppendCertsFromPEM([]byte(ts.ReadFile("authority.pem")))
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority}, DisableKeepAlives: true, DisableCompression: true}
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, strings.Replace(address, request.Host, "127.0.0.1", 1)) // Go does not know .localhost
	}
	var response *http.Response
	var err error
	begun := make(chan struct{})
	go func() {
		defer close(begun)
		response, err = (&http.Client{Transport: transport, Timeout: patience}).Do(request)
	}()
	held := false
	select {
	case release := <-x.held:
		held = true
		func() {
			defer close(release)
			do()
		}()
		<-begun
	case <-begun:
	}
	ts.Check(err)
	defer response.Body.Close()
	if !held && response.ContentLength > largerThanBuffers {
		do()
	}
	body, err := io.ReadAll(response.Body)
	ts.Check(err)
	if response.StatusCode != http.StatusOK || len(body) <= largerThanBuffers && !(held && strings.Contains(string(body), "released")) {
		ts.Fatalf("%s answered %s: %.500s", request.URL, response.Status, body)
	}
}

func taskEvent(ts *testscript.TestScript, client *api.Client, id, kind string) *model.TaskEvent {
	alloc, _, err := client.Allocations().Get(context.Background(), id, nil)
	ts.Check(err)
	for _, state := range alloc.TaskStates {
		if event := seq.Find(slices.Values(state.Events), func(e *model.TaskEvent) bool { return e.Type == kind }); event != nil {
			return event
		}
	}
	return nil
}

func eventually(ts *testscript.TestScript, what string, holds func() bool) {
	for range faults.Attempts(patience) {
		if holds() {
			return
		}
	}
	ts.Fatalf("waited %v for %s", patience, what)
}
