package convert

import (
	"reflect"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
)

func TestRouteParsesBack(t *testing.T) {
	full := &model.Route{
		Hosts: []string{"a.test", "*.b.test"}, Path: "/x", Exact: true, MatchHeaders: map[string]string{"X-A": "1"},
		Weight: 3, StripPrefix: true, Rewrite: "/y",
		Redirect:       &model.RouteRedirect{To: "https://c.test", DropPath: true, Status: 308},
		RequestHeaders: map[string]string{"Cookie": "", "for": `"${a}" %{b} \`}, ResponseHeaders: map[string]string{"X-B": "2"},
		Allow: []string{"::1"}, Closed: "why",
		BasicAuth:   &model.RouteBasicAuth{Realm: "r", Users: []string{"ann:$apr1$a$b"}, Variable: "users"},
		ForwardAuth: &model.RouteForwardAuth{URL: "http://auth", CopyHeaders: []string{"X-User"}},
		Login:       &model.RouteLogin{Roles: []string{"support"}, Open: []string{"/x/hook"}},
		RateLimit:   &model.RouteRateLimit{Requests: 1, Per: time.Minute, Burst: 2}, MaxBodyBytes: 1 << 33,
		StickyCookie: "c", Canary: &model.RouteCanary{Percent: 5, Header: "X-C", Value: "v"},
		Protocol: model.RouteHTTPS, TLSServerName: "d.test", Timeout: time.Hour, Idle: time.Minute, HTTPS: model.HTTPSRequired, Certificate: "tls",
		Compress: true,
		CORS: &model.RouteCORS{
			Origins: []string{"https://e.test"}, Methods: []string{"PUT"}, Headers: []string{"X-D"},
			ExposeHeaders: []string{"X-E"}, Credentials: true, MaxAge: time.Hour,
		},
	}
	for field, value := range reflect.ValueOf(*full).Fields() {
		if value.IsZero() {
			t.Errorf("%s is not covered: set it here, and write it in AddRoute", field.Name)
		}
	}
	for _, want := range []*model.Route{full, {Path: "/"}, {Path: "/", Login: &model.RouteLogin{}}, {Hosts: []string{"*"}, Path: "/", Exact: true}} {
		job := NewJob("j")
		job.Add("group", "g").Add("service").Set("name", "s").AddRoute(want)
		f, err := jobspec.Parse("j.hcl", job.Bytes(), jobspec.Options{})
		if err != nil {
			t.Fatalf("%v\n%s", err, job.Bytes())
		}
		got := f.Job.TaskGroups[0].Services[0].Routes[0]
		got.Canonicalize()
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v from\n%s", got, job.Bytes())
		}
	}
}
