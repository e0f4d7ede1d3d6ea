package scrape

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

const ok = "HTTP/1.1 200 OK\r\n\r\n"

// serving returns an instance that answers every request with what respond writes.
func serving(respond func(w io.Writer, path string), metrics ...*model.ScalingMetric) Instance {
	return Instance{AllocID: "a", Metrics: metrics, Dial: func(context.Context, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			if request, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				respond(server, request.URL.Path)
			}
		}()
		return client, nil
	}}
}

func answering(text string, m *model.ScalingMetric) []Instance {
	return []Instance{serving(func(w io.Writer, _ string) { _, _ = io.WriteString(w, text) }, m)}
}

func shown(readings []usage.Reading) string {
	var out []string
	for _, r := range readings {
		out = append(out, fmt.Sprintf("%s=%g%s", r.Metric, r.Value, r.Problem))
	}
	return strings.Join(out, "; ")
}

func TestReadings(t *testing.T) {
	series := func(n int, name string) string {
		var page strings.Builder
		for i := range n {
			fmt.Fprintf(&page, "%s{i=\"%d\"} 1\n", name, i)
		}
		return page.String()
	}
	for _, c := range []struct {
		response, want string
		labels         map[string]string
	}{
		{response: ok + "# HELP queue x\n# TYPE queue gauge\nqueue_size 9\nqueue 1.5\n", want: "queue=1.5"},
		{response: ok + "  queue\t2 1700000000000\r\nqueue_total 7", want: "queue=2"},
		{response: ok + "queue_total 7\nqueue 2\n", want: "queue=2"},
		{response: ok + "# TYPE queue_total gauge\nqueue_total 7\n", want: "queue=7"},
		{response: ok + "queue{a=\"x\"} 1\nqueue{a=\"y\"} 2\nqueue{a=\"x\",b=\"} 9\"} 4\n", labels: map[string]string{"a": "x"}, want: "queue=5"},
		{response: ok + "queue{a=\"x\"} 1\nqueue 2\n", labels: map[string]string{"a": ""}, want: "queue=2"},
		{response: ok + "queue 3 # {trace_id=\"1\"} 1\n# EOF\n", want: "queue=3"},
		{response: ok + series(50_000, "other") + "queue 1\n", want: "queue=1"},
		{response: ok + series(maxSeries, "queue"), want: "queue=10000"},

		{response: ok + "<html>hunter2</html>", want: "no metric of this name"},
		{response: ok + "queue{a=\"y\"} 1\n", labels: map[string]string{"a": "x"}, want: "none of its series has these labels"},
		{response: ok + "queue hunter2\n", want: "is not a number"},
		{response: ok + "queue\n", want: "is not a number"},
		{response: ok + "queue NaN\n", want: "its value is NaN"},
		{response: ok + "queue -1\n", want: "its value is -1"},
		{response: ok + "queue{a=\"1\"} 1e308\nqueue{a=\"2\"} 1e308\n", want: "its value is +Inf"},
		{response: ok + series(maxSeries+1, "queue"), want: "more than 10000 series"},
		{response: ok + series(1_000_000, "queue"), want: "more than 10 MiB"},
		{response: ok + strings.Repeat("x", 2*maxLineBytes), want: "a line has more than 64 KiB"},
		{response: "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nqueue 1", want: "breaks off"},
		{response: "HTTP/1.1 302 Found\r\nLocation: /hunter2\r\n\r\n", want: "the status 302"},
		{response: "hunter2\r\n\r\n", want: "not plain HTTP"},
	} {
		// On virtual time, a slow machine cannot use up the patience.
		synctest.Test(t, func(t *testing.T) {
			var s Scraper
			got := shown(s.Pass(t.Context(), time.Now(), answering(c.response, &model.ScalingMetric{Name: "queue", Port: "http", Labels: c.labels})))
			isValue := strings.HasPrefix(c.want, "queue=")
			if isValue && got != c.want || !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
				t.Errorf("%.80q gives %q, want %q", c.response, got, c.want)
			}
		})
	}
}

func TestCountersGiveRates(t *testing.T) {
	for name, page := range map[string]string{
		"hits":       "hits_total{code=\"200\"} %d\nhits_total{code=\"500\"} 5\n",
		"hits_total": "# TYPE hits counter\nhits_total %d\n",
		"served":     "# TYPE served counter\nserved %d\n",
		"time_count": "# TYPE time histogram\ntime_count %d\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			var s Scraper
			m := &model.ScalingMetric{Name: name, Port: "http"}
			for i, step := range []struct {
				count int
				want  string
			}{{100, ""}, {150, name + "=5"}, {150, name + "=0"}, {20, ""}, {40, name + "=2"}} {
				at := time.Unix(int64(10*i), 0)
				if got := shown(s.Pass(t.Context(), at, answering(ok+fmt.Sprintf(page, step.count), m))); got != step.want {
					t.Errorf("%s at %d: %q, want %q", name, step.count, got, step.want)
				}
			}
		})
	}
}

func TestAPageIsFetchedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		in := serving(func(w io.Writer, path string) {
			requests.Add(1)
			_, _ = io.WriteString(w, ok+map[string]string{"/metrics": "a 1\nb 2\n", "/more": "c 3\n"}[path])
		}, &model.ScalingMetric{Name: "a", Port: "1"}, &model.ScalingMetric{Name: "b", Port: "1"}, &model.ScalingMetric{Name: "c", Port: "1", Path: "/more"})
		var s Scraper
		if got := shown(s.Pass(t.Context(), time.Now(), []Instance{in})); got != "a=1; b=2; c=3" || requests.Load() != 2 {
			t.Errorf("%s after %d requests", got, requests.Load())
		}
	})
}

func TestInstancesThatHangDelayNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &model.ScalingMetric{Name: "queue", Port: "http"}
		var all []Instance
		for i := range 100 {
			all = append(all, serving(func(w io.Writer, _ string) {
				_, _ = io.WriteString(w, (ok + "queue 1\n")[:i%(len(ok)+8)])
				<-t.Context().Done()
			}, m))
		}
		refusing := Instance{Metrics: []*model.ScalingMetric{m}, Dial: func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }}
		all = append(append(all, refusing), answering(ok+"queue 1\n", m)...)
		var s Scraper
		start := time.Now()
		got := shown(s.Pass(t.Context(), start, all))
		if time.Since(start) != patience || strings.Count(got, "no complete answer within 3s") != 100 ||
			!strings.HasSuffix(got, "nothing listens there; queue=1") {
			t.Errorf("after %s: %s", time.Since(start), got)
		}
	})
}
