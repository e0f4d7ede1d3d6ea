package logship

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/fs"
)

// newLoki returns a node and its receiver, which stores the lines of a request unless refuse has answered it.
func newLoki(t *testing.T, refuse func(w http.ResponseWriter, r *http.Request, lines []string) bool) (*node, *inbox) {
	in := &inbox{}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var push struct{ Streams []struct{ Values [][]any } }
		body, _ := io.ReadAll(r.Body)
		if json.Unmarshal(body, &push) != nil {
			return // the shipper was stopped
		}
		var lines []string
		for _, s := range push.Streams {
			for _, v := range s.Values {
				lines = append(lines, v[1].(string))
			}
		}
		if refuse == nil || !refuse(w, r, lines) {
			in.add(lines...)
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	t.Cleanup(srv.Close)
	return newNode(t, "loki+"+srv.URL+"/push"), in
}

// hangsWhile makes a receiver hang until the request is given up.
func hangsWhile(down *atomic.Bool) func(http.ResponseWriter, *http.Request, []string) bool {
	return func(_ http.ResponseWriter, r *http.Request, _ []string) bool {
		if !down.Load() {
			return false
		}
		<-r.Context().Done()
		return true
	}
}

func TestResumesAfterARestart(t *testing.T) {
	n, in := newLoki(t, nil)
	n.write("web", "stdout.3", numbered(0, 5))
	s, stop := n.start()
	n.awaitShipped(s, 5)
	n.write("web", "stdout.3", numbered(5, 10)+"half")
	n.awaitShipped(s, 10)
	stop()
	if s.Status().Problem != "" {
		t.Errorf("files from before the first start count as lost: %s", s.Status().Problem)
	}

	n.write("web", "stdout.4", " a line\nthe end")
	n.change(func(tasks []Task) []Task {
		tasks[0].Over = true
		return tasks
	})
	s, stop = n.start()
	n.awaitShipped(s, 2)
	if got := in.text(); got != numbered(0, 10)+"half a line\nthe end\n" {
		t.Errorf("got %q", got)
	}
	stop()

	must(t, os.WriteFile(filepath.Join(n.dir, "offsets"), []byte("[{"), 0o600))
	s, _ = n.start()
	n.awaitShipped(s, 12)
	if !strings.Contains(n.logged(), "sent again") {
		t.Errorf("damaged offsets are not reported: %s", n.logged())
	}
}

func TestHangingReceiverOnlyDelays(t *testing.T) {
	var down atomic.Bool
	down.Store(true)
	n, in := newLoki(t, hangsWhile(&down))
	n.timing.httpTimeout = 200 * time.Millisecond
	n.write("web", "stdout.0", numbered(0, 5))
	s, _ := n.start()
	n.awaitProblem(s, "Timeout")
	down.Store(false)
	n.awaitShipped(s, 5)
	if got := in.text(); !strings.HasPrefix(got, numbered(0, 5)) {
		t.Errorf("got %q", got)
	}
}

func TestRemovedFilesAreCounted(t *testing.T) {
	var down atomic.Bool
	n, in := newLoki(t, func(w http.ResponseWriter, _ *http.Request, _ []string) bool {
		if !down.Load() {
			return false
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	n.write("gone", "stdout.0", numbered(0, 1))
	n.write("web", "stdout.0", numbered(0, 4))
	s, _ := n.start()
	n.awaitShipped(s, 5)
	down.Store(true)
	n.write("gone", "stdout.0", numbered(1, 8))
	n.write("web", "stdout.0", numbered(4, 10))
	n.write("web", "stdout.1", numbered(10, 20))
	n.write("web", "stdout.2", numbered(20, 23))
	n.await("the backlog is known", func() bool { return s.backlog.Load() == 260 })

	must(t, os.Remove(n.path("web", "stdout.0")))
	must(t, os.Remove(n.path("web", "stdout.1")))
	n.write("web", "stdout.2", numbered(23, 24))
	n.change(func(tasks []Task) []Task { return tasks[1:] })
	n.await("the losses are counted", func() bool { return s.lost[lostRotated].Load() == 16 && s.lost[lostCollected].Load() == 7 })
	down.Store(false)
	n.awaitShipped(s, 9)
	n.await("only the losses are shown", func() bool {
		return s.Status().Problem ==
			"Lines lost since the agent started: about 16 rotated away before they were shipped, about 7 removed with their allocations."
	})
	if got := in.text(); got != numbered(0, 1)+numbered(0, 4)+numbered(20, 24) {
		t.Errorf("got %q", got)
	}
}

func TestNoisyTasksHoldNobodyBack(t *testing.T) {
	var largest atomic.Int64
	n, in := newLoki(t, func(_ http.ResponseWriter, r *http.Request, _ []string) bool {
		largest.Store(max(largest.Load(), r.ContentLength))
		return false
	})
	const noisy, each = 40, 2000 // more streams than fit in one batch
	for i := range noisy {
		n.write(fmt.Sprint("noisy", i), "stdout.0", numbered(0, each))
	}
	n.write("quiet", "stdout.0", "hello\n")
	s, _ := n.start()
	n.awaitShipped(s, noisy*each+1)
	if at := slices.Index(in.all(), "hello"); at < 0 || at > noisy*each/4 || largest.Load() > batchBytes {
		t.Errorf("the quiet task's line came after %d others, and a request had %d bytes", at, largest.Load())
	}
}

func TestOnlyRefusedLinesAreDropped(t *testing.T) {
	long := strings.Repeat("x", minTooLarge)
	for name, c := range map[string]struct {
		status        int
		answer        string
		kept, refused int64
	}{
		"old lines":       {http.StatusBadRequest, "2 errors like: entry for stream '{}' has timestamp too old: 1", 6, 2},
		"a long line":     {http.StatusBadRequest, "max entry size '9' bytes exceeded for stream '{}'", 7, 1},
		"a large line":    {http.StatusRequestEntityTooLarge, "", 7, 1},
		"a partial write": {http.StatusBadRequest, "user 'fake', total ignored: 2 out of 3 for stream: {}", 6, 2},
	} {
		t.Run(name, func(t *testing.T) {
			n, _ := newLoki(t, func(w http.ResponseWriter, _ *http.Request, lines []string) bool {
				bad := slices.Contains(lines, long)
				if bad {
					http.Error(w, c.answer, c.status)
				}
				return bad
			})
			n.write("a", "stdout.0", numbered(0, 5))
			n.write("b", "stdout.0", "x\n"+long+"\ny\n")
			s, _ := n.start()
			n.awaitShipped(s, c.kept)
			n.awaitProblem(s, fmt.Sprint(c.refused, " refused by the receiver"))
			if got := s.Status(); !got.Lost || got.Stuck {
				t.Errorf("status = %+v, want lost and not stuck", got)
			}
		})
	}
}

func TestSecretsAreSentButNotShown(t *testing.T) {
	n, _ := newLoki(t, func(w http.ResponseWriter, r *http.Request, _ []string) bool {
		switch {
		case r.Header.Get("Authorization") == "Bearer secret-old":
			panic(http.ErrAbortHandler)
		case r.Header.Get("Authorization") == "Bearer secret-new" && r.Header.Get("X-Key") == "secret-header":
			http.Error(w, fmt.Sprint("you sent ", r.URL, r.Header["Authorization"], r.Header["X-Key"]), http.StatusBadRequest)
		default:
			w.WriteHeader(http.StatusUnauthorized)
		}
		return true
	})
	n.receiver.URL.RawQuery = "key=secret-query"
	n.receiver.Headers = map[string]string{"X-Key": "secret-header"}
	n.receiver.TokenFile = filepath.Join(n.dir, "token")
	must(t, os.WriteFile(n.receiver.TokenFile, []byte("secret-old\n"), 0o600))
	n.write("web", "stdout.0", "a\n")
	s, _ := n.start()
	n.awaitProblem(s, "does not take them")
	shown := s.Status().Problem
	must(t, os.WriteFile(n.receiver.TokenFile, []byte("secret-new\n"), 0o600))
	n.awaitProblem(s, "you sent")
	shown += s.Status().Problem + n.logged()
	if strings.Contains(shown, "secret-") || !strings.Contains(shown, "you sent") {
		t.Error(shown)
	}
}

func TestOTLPFallsBackToJSON(t *testing.T) {
	in := &inbox{}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !json.Valid(body) {
			w.WriteHeader(http.StatusUnsupportedMediaType)
			return
		}
		in.add(r.Header.Get("Content-Type") + " " + string(body))
		fmt.Fprint(w, `{"partialSuccess":{"rejectedLogRecords":"1","errorMessage":"too old"}}`)
	}))
	t.Cleanup(srv.Close)
	n := newNode(t, "otlp+"+srv.URL+"/v1/logs")
	n.write("web", "stdout.0", "a\"}\xff\nb\n")
	must(t, os.Chtimes(n.path("web", "stdout.0"), time.Time{}, time.Unix(5, 0)))
	s, _ := n.start()
	n.awaitShipped(s, 1)
	n.awaitProblem(s, "1 refused")
	for _, want := range []string{
		`application/json {"resourceLogs":[{"resource":{"attributes":[{"key":"alloc","value":{"stringValue":"id-web"}},`,
		`{"key":"service.name","value":{"stringValue":"web"}}`,
		`]},"scopeLogs":[{"logRecords":[{"timeUnixNano":"5000000000","body":{"stringValue":"a\"}\\xff"}},{"timeUnixNano":"5000000001",`,
	} {
		if !strings.Contains(in.text(), want) {
			t.Errorf("%s lacks %s", in.text(), want)
		}
	}
}

func TestOTLPIsProtobuf(t *testing.T) {
	batch := []chunk{{labels: map[string]string{"k": "v"}, lines: []fs.Line{{Time: 5, Text: []byte("hi")}}}}
	body, kind, err := otlpBody(batch)
	must(t, err)
	const want = "0a1f0a0a0a080a016b12030a01761211120f0905000000000000002a040a026869"
	if got := fmt.Sprintf("%x", body); got != want || kind != "application/x-protobuf" {
		t.Errorf("got %s as %s, want %s as protobuf", got, kind, want)
	}
	if n, reason := partialSuccess([]byte("\x0a\x07\x08\x02\x12\x03old"), true); n != 2 || string(reason) != "old" {
		t.Errorf("partial success = %d, %q, want 2, old", n, reason)
	}
}

func TestAStatusAloneDropsNothing(t *testing.T) {
	for _, status := range []int{400, 413, 415, 422, 429, 500} {
		for _, everything := range []bool{false, true} {
			t.Run(fmt.Sprint(status, everything), func(t *testing.T) {
				var mended atomic.Bool
				n, _ := newLoki(t, func(w http.ResponseWriter, _ *http.Request, lines []string) bool {
					refuse := !mended.Load() && (everything || slices.Contains(lines, "extra"))
					if refuse {
						http.Error(w, "<html><body><h1>not now</h1></body></html>", status)
					}
					return refuse
				})
				n.write("extra", "stdout.0", "extra\nextra\n")
				n.write("web", "stdout.0", numbered(0, 5))
				s, _ := n.start()
				n.awaitProblem(s, "(not now)")
				n.write("web", "stdout.0", numbered(5, 10))
				if !everything {
					n.awaitShipped(s, 10)
				}
				if got := s.Status(); !got.Stuck || got.Lost {
					t.Errorf("status = %+v, want stuck and nothing lost", got)
				}
				mended.Store(true)
				n.awaitShipped(s, 12)
				n.await("the problem is gone", func() bool { return s.Status() == Status{} })
			})
		}
	}
}

func TestTheAllocationIsALabelOnlyWhereNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		setting bool
		refusal string // of structured metadata
	}{
		"by default":                  {},
		"by the setting":              {setting: true},
		"without structured metadata": {refusal: "this feature is disallowed"},
		"beside an old line":          {refusal: "entry for stream '{}' has timestamp too old: 1; stream '{}' " + lokiNoMetadata},
		"behind another instance":     {refusal: "total ignored: 1 out of 1"},
	} {
		t.Run(name, func(t *testing.T) {
			in := &inbox{}
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if !strings.Contains(string(body), `,{"alloc":"id-web"}]`) {
					in.add(fmt.Sprint("label ", strings.Contains(string(body), `"stream":{"alloc":"id-web"`)))
					return
				}
				in.add("metadata")
				if c.refusal != "" {
					http.Error(w, c.refusal, http.StatusBadRequest)
				}
			}))
			t.Cleanup(srv.Close)
			n := newNode(t, "loki+"+srv.URL)
			n.receiver.AllocLabel = c.setting
			s, _ := n.start()
			for i := range 2 {
				n.write("web", "stdout.0", "a\n")
				n.awaitShipped(s, int64(i+1))
			}
			want := []string{"metadata", "metadata"}
			if c.setting {
				want = []string{"label true", "label true"}
			} else if c.refusal != "" {
				want = []string{"metadata", "label true", "label true"}
			}
			if got := in.all(); !slices.Equal(got, want) {
				t.Errorf("requests = %q, want %q", got, want)
			}
		})
	}
}
