package tenancy_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/imagetest"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestViolations(t *testing.T) {
	registry := tenancy.Namespace{Capabilities: &tenancy.Capabilities{Registries: []string{"r.example.com/a"}}}
	backends := tenancy.Namespace{Capabilities: &tenancy.Capabilities{OutsideBackends: []string{"192.0.2.0/24", "*.example.com"}}}
	noRoot := tenancy.Namespace{Capabilities: &tenancy.Capabilities{NoRoot: true}}
	signed := tenancy.Namespace{Capabilities: &tenancy.Capabilities{SignedImages: &tenancy.SignedImages{}}}
	built := tenancy.Namespace{Capabilities: &tenancy.Capabilities{SignedImages: &tenancy.SignedImages{TrustBuilds: true}}}
	baseline := tenancy.Namespace{Meta: map[string]string{tenancy.PodSecurityEnforce: "baseline"}}
	restricted := tenancy.Namespace{Meta: map[string]string{tenancy.PodSecurityEnforce: "restricted"}}
	with := func(setting string, value any) model.Task {
		return model.Task{Driver: "docker", Config: map[string]any{setting: value}}
	}
	serving := func(s model.Service) model.Task { return model.Task{Services: []*model.Service{&s}} }
	asking := func(url string) model.Task {
		return serving(model.Service{Routes: []*model.Route{{ForwardAuth: &model.RouteForwardAuth{URL: url}}}})
	}
	for i, c := range []struct {
		ns   tenancy.Namespace
		task model.Task
		want string
	}{
		{registry, with("image", "r.example.com/a/web:1"), ""},
		{registry, with("image", "https://r.example.com/a"), ""},
		{registry, with("image", "r.example.com/a/web:${meta.tag}"), ""},
		{registry, with("image", "r.example.com/a${meta.rest}"), "not from registries"},
		{registry, with("image", "r.example.com/ab/web"), "not from registries"},
		{registry, with("image", "r.example.com/a/../b"), "not from registries"},
		{registry, with("image", "nginx"), "not from registries"},
		{registry, with("load", "web.tar"), "from an archive"},
		{backends, serving(model.Service{Address: "192.0.2.7"}), ""},
		{backends, serving(model.Service{Address: "198.51.100.1"}), "not in outside_backends"},
		{backends, serving(model.Service{Address: "${meta.x}.example.com"}), "not in outside_backends"},
		{backends, serving(model.Service{Tags: []string{"traefik.http.middlewares.m.forwardAuth.address=http://example.org"}}), "example.org"},
		{backends, asking("http://auth:9091/check"), ""},
		{backends, asking("https://sso.example.com/check"), ""},
		{backends, asking("https://sso.example.com:1@example.org/"), "example.org is not in"},
		{backends, asking("http://[2001:db8::1]/"), "not in outside_backends"},
		{noRoot, model.Task{Driver: "docker"}, "may start as root"},
		{noRoot, model.Task{Driver: "docker", User: "app"}, "may start as root"},
		{noRoot, model.Task{Driver: "docker", User: "00:5"}, "may start as root"},
		{noRoot, model.Task{Driver: "docker", User: "1000"}, ""},
		{noRoot, with("run_as_non_root", true), ""},
		{noRoot, model.Task{Driver: "exec"}, ""},
		{noRoot, model.Task{Driver: "raw_exec"}, "may start as root"},
		{signed, with("image", "${meta.image}"), ""},
		{signed, with("load", "web.tar"), "an archive has no signature"},
		{signed, model.Task{Driver: "exec"}, "allows only containers"},
		{signed, with("builder", true), "trust_builds"},
		{built, with("builder", true), ""},
		{baseline, with("cap_add", []string{"CHOWN"}), ""},
		{baseline, with("cap_add", []string{"NET_ADMIN"}), "NET_ADMIN"},
		{baseline, with("network_mode", "host"), "hostNetwork"},
		{baseline, with("volumes", []string{"/etc:/e"}), "a mount of /etc"},
		{baseline, with("sysctl", map[string]any{"kernel.msgmax": "1"}), "kernel.msgmax"},
		{restricted, with("security_opt", []string{"no-new-privileges", "no-new-privileges=false"}), "gaining privileges"},
	} {
		got := strings.Join(c.ns.Violations(&model.Job{TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{&c.task}}}}), "; ")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("case %d: violations = %q, want %q", i, got, c.want)
		}
	}
}

func TestEntriesThatMatchNothingAreRefused(t *testing.T) {
	for _, c := range []tenancy.Capabilities{
		{RouteHosts: []string{"https://shop.example.com"}},
		{RouteHosts: []string{"none", "shop.example.com"}},
		{Registries: []string{"acme"}},
		{Registries: []string{"https://r.example.com"}},
		{OutsideBackends: []string{"192.0.2.1:80"}},
		{NFSExports: []string{"/export"}},
	} {
		if err := (&tenancy.Namespace{Name: "a", Capabilities: &c}).Validate(); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%+v: got %v, want a refusal", c, err)
		}
	}
}

func TestExecUserUnderPodSecurity(t *testing.T) {
	for level, allowsRoot := range map[string]bool{"": true, "privileged": true, "baseline": true, "restricted": false} {
		n := tenancy.Namespace{Meta: map[string]string{tenancy.PodSecurityEnforce: level}}
		for user, want := range map[string]bool{"1000": true, "1000:0": true, "0": allowsRoot, "app": allowsRoot, ":5": allowsRoot, "4294967296": allowsRoot} {
			if err := n.CheckExecUser(user); (err == nil) != want {
				t.Errorf("user %q at level %q: got %v, want allowed = %v", user, level, err, want)
			}
		}
	}
}

func TestBadSigningKeysAreRefused(t *testing.T) {
	good := imagetest.NewKey().Public
	for want, keys := range map[string][]string{
		"":                   {good, "\n" + strings.ReplaceAll(good, "\n", "\r\n")},
		"refuse every image": nil,
		"key 2 of":           {good, "cosign.pub"},
		"private key":        {"-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----\nc2VjcmV0\n-----END ENCRYPTED SIGSTORE PRIVATE KEY-----"},
		"entry of its own":   {good + good},
		"damaged":            {strings.Replace(good, "MFkw", "MFow", 1)},
		"at most 16":         slices.Repeat([]string{good}, 17),
	} {
		err := (&tenancy.Namespace{Name: "a", Capabilities: &tenancy.Capabilities{SignedImages: &tenancy.SignedImages{Keys: keys}}}).Validate()
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "c2VjcmV0")) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
