package check

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

type spec = model.ServiceCheck

// Each letter of answers is the instance's answer for 5 s of virtual time; the interval is 10 s.
func TestMonitor(t *testing.T) {
	statuses := map[byte]string{'-': model.CheckPending, 'p': model.CheckPassing, 'w': model.CheckWarning, 'c': model.CheckCritical}
	for name, c := range map[string]struct {
		spec                spec
		from, answers, want string
	}{
		"early probes do not count":        {spec{CheckRestart: &model.CheckRestart{Limit: 1}}, "pending", "cppp", "5 passing"},
		"a driver is away":                 {spec{}, "pending", "pp----pp", "0 passing"},
		"only changes":                     {spec{}, "pending", "ppppccccpp", "0 passing, 20 critical, 40 passing"},
		"initial status lasts an interval": {spec{}, "passing", "ccc", "10 critical"},
		"successes in a row":               {spec{SuccessBeforePassing: 3}, "pending", "ppppp", "20 passing"},
		"early warnings count once":        {spec{SuccessBeforePassing: 2}, "pending", "www", "10 warning"},
		"failures in a row": {spec{FailuresBeforeWarning: 2, FailuresBeforeCritical: 3},
			"pending", "ppccppccccc", "0 passing, 40 warning, 50 critical"},
		"failures make nothing ready": {spec{FailuresBeforeWarning: 1, FailuresBeforeCritical: 3}, "pending", "ccccccc", "30 critical"},
		"restart after grace": {spec{CheckRestart: &model.CheckRestart{Limit: 2, Grace: 15 * time.Second}},
			"pending", "ccccccc", "10 critical, 30 restart"},
		"a pass resets the limit": {spec{CheckRestart: &model.CheckRestart{Limit: 2}}, "pending",
			"ppccppcc", "0 passing, 10 critical, 20 passing, 30 critical"},
		"warnings restart": {spec{CheckRestart: &model.CheckRestart{Limit: 1}}, "pending", "www", "0 warning, 10 restart"},
		"ignore_warnings":  {spec{CheckRestart: &model.CheckRestart{Limit: 1, IgnoreWarnings: true}}, "pending", "www", "0 warning"},
	} {
		synctest.Test(t, func(t *testing.T) {
			const slot = 5 * time.Second
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(len(c.answers))*slot-1)
			defer cancel()
			var got []string
			note := func(what string) { got = append(got, fmt.Sprint(int(time.Since(began).Seconds()), " ", what)) }
			probe := func(context.Context) Result { return Result{Status: statuses[c.answers[time.Since(began)/slot]]} }
			c.spec.Interval, c.spec.Timeout = 2*slot, time.Second
			NewMonitor(&c.spec, probe, State{CheckState: model.CheckState{Status: c.from}}).Run(ctx,
				func(s State) { note(s.Status) }, func() { note("restart") })
			if text := strings.Join(got, ", "); text != c.want {
				t.Errorf("%s: %s, want %s", name, text, c.want)
			}
		})
	}
}

func serve(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/busy":
		w.WriteHeader(http.StatusTooManyRequests)
	case "/echo":
		body, _ := io.ReadAll(r.Body)
		http.Error(w, fmt.Sprintln(string(body), r.Host == "shop", strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")), 500)
	case "/huge":
		http.Error(w, strings.Repeat("é\x1b\n", 1<<18), http.StatusServiceUnavailable)
	case "/hang":
		<-r.Context().Done()
	case "/moved":
		http.Redirect(w, r, "/busy", http.StatusFound)
	case "/loop":
		http.Redirect(w, r, "/loop", http.StatusFound)
	case "/away":
		http.Redirect(w, r, "https://"+r.Host+"/busy", http.StatusFound)
	}
}

func TestNetworkProbes(t *testing.T) {
	plain, secure := httptest.NewServer(http.HandlerFunc(serve)), httptest.NewTLSServer(http.HandlerFunc(serve))
	defer plain.Close()
	defer secure.Close()
	rpc, states := grpc.NewServer(), health.NewServer()
	states.SetServingStatus("down", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	grpc_health_v1.RegisterHealthServer(rpc, states)
	h2c, h2 := httptest.NewUnstartedServer(nil), httptest.NewUnstartedServer(rpc)
	go rpc.Serve(h2c.Listener)
	defer rpc.Stop()
	h2.EnableHTTP2 = true
	h2.StartTLS()
	defer h2.Close()
	for _, c := range []struct {
		at   *httptest.Server
		spec spec
		want string
	}{
		{plain, spec{Type: "tcp"}, "passing connected to"},
		{plain, spec{Type: "http", Path: "ok?token=x"}, "passing GET /ok: 200 OK"},
		{plain, spec{Type: "http", Path: "/moved"}, "warning GET /moved: 429"},
		{plain, spec{Type: "http", Path: "/away"}, "passing GET /away: 302"},
		{plain, spec{Type: "http", Path: "/loop"}, "critical GET /loop: more than 10 redirects"},
		{plain, spec{Type: "http", Path: "/huge"}, "critical GET /huge: 503 Service Unavailable: é é"},
		{plain, spec{Type: "http", Path: "/hang", Timeout: 20 * time.Millisecond}, "critical no answer within the timeout of 20ms"},
		{plain, spec{Type: "http", Path: "/echo", Method: "post", Body: "ping",
			Header: map[string][]string{"host": {"shop"}, "Authorization": {"Bearer 0123456789"}}},
			"critical POST /echo: 500 Internal Server Error: ping true [hidden]"},
		{secure, spec{Type: "http", Protocol: "https"}, "critical GET /: tls: failed to verify"},
		{secure, spec{Type: "http", Protocol: "https", TLSSkipVerify: true}, "passing"},
		{h2c, spec{Type: "grpc"}, "passing gRPC SERVING"},
		{h2c, spec{Type: "grpc", GRPCService: "down"}, "critical gRPC NOT_SERVING"},
		{h2c, spec{Type: "grpc", GRPCService: "other"}, "critical gRPC NotFound"},
		{h2, spec{Type: "grpc", GRPCUseTLS: true, TLSSkipVerify: true}, "passing"},
	} {
		address := c.at.Listener.Addr().String()
		if c.spec.Timeout == 0 {
			c.spec.Timeout = time.Minute
		}
		probe := Network(&c.spec, address, func(context.Context) (net.Conn, error) { return net.Dial("tcp", address) })
		r, _ := NewMonitor(&c.spec, probe, State{}).once(t.Context())
		if got := r.Status + " " + r.Line(); !strings.HasPrefix(got, c.want) || len(r.Output) > maxOutput+3 || len(r.Line()) > maxLine+3 {
			t.Errorf("%s (%d bytes), want %s", got, len(r.Output), c.want)
		}
	}
}

func TestScript(t *testing.T) {
	for exit, want := range map[plugins.ExitResult]string{{}: "passing", {ExitCode: 1}: "warning", {ExitCode: 2}: "critical", {Signal: 9}: "critical"} {
		r := Script(func(context.Context) (*plugins.ExecResult, error) {
			return &plugins.ExecResult{Exit: exit, Stderr: []byte("why\n")}, nil
		})(t.Context())
		if r.Status != want || !strings.HasSuffix(r.Output, ": why") {
			t.Errorf("%+v: %+v, want %s", exit, r, want)
		}
	}
}

func TestCancelledProbeIsNoResult(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	results := []string{model.CheckPassing, model.CheckCritical}
	m := NewMonitor(&model.ServiceCheck{Interval: time.Millisecond, Timeout: time.Minute}, func(context.Context) Result {
		r := Result{Status: results[0]}
		results = results[1:]
		if len(results) == 0 {
			cancel()
		}
		return r
	}, State{})
	m.Run(ctx, func(State) {}, func() {})
	if got := m.Last().Status; got != model.CheckPassing {
		t.Errorf("last status = %s, want %s", got, model.CheckPassing)
	}
}

// The times are those of the monitor in Docker's daemon. The check has an interval of 30 s, and three retries.
func TestDockersSchedule(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		schedule model.DockerSchedule
		// age is the task's when the monitor begins, and the instance answers from up until down.
		age, up, down time.Duration
		want          string
	}{
		"the first probe waits an interval": {model.DockerSchedule{}, 0, 0, time.Hour, "30 60 90 120; passing at 30"},
		"three failures":                    {model.DockerSchedule{}, 0, time.Hour, 0, "30 60 90 120; critical at 90, restart at 90, restart at 120"},
		"a pass ends the start period": {model.DockerSchedule{StartPeriod: time.Hour, StartInterval: 5 * s}, 0, 12 * s, 20 * s,
			"5 10 15 45 75 105; passing at 15, critical at 105, restart at 105"},
		"the start period excuses": {model.DockerSchedule{StartPeriod: 50 * s, StartInterval: 20 * s}, 0, time.Hour, 0,
			"20 40 50 80 110; critical at 110, restart at 110"},
		"the agent has restarted": {model.DockerSchedule{}, 25 * s, 0, time.Hour, "30 60 90 120; passing at 30"},
	} {
		synctest.Test(t, func(t *testing.T) {
			started := time.Now().Add(-c.age)
			ctx, cancel := context.WithDeadline(t.Context(), started.Add(125*s))
			defer cancel()
			var probes, events []string
			note := func(what string) { events = append(events, fmt.Sprint(what, " at ", time.Since(started).Seconds())) }
			probe := func(context.Context) Result {
				age := time.Since(started)
				probes = append(probes, fmt.Sprint(age.Seconds()))
				if age >= c.up && age < c.down {
					return Result{Status: model.CheckPassing}
				}
				return Result{Status: model.CheckCritical}
			}
			check := model.ImageCheck{StartPeriod: c.schedule.StartPeriod, Enforce: true}.Service("web", []string{"true"}, 0).Checks[0]
			NewMonitor(check, probe, State{}).RunAsDocker(ctx, c.schedule, started, func(s State) { note(s.Status) }, func() { note("restart") })
			if got := strings.Join(probes, " ") + "; " + strings.Join(events, ", "); got != c.want {
				t.Errorf("%s: %s, want %s", name, got, c.want)
			}
		})
	}
}
