package compose

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func TestVariablesKeepTheirMarks(t *testing.T) {
	var own []*model.Job
	apply := func(environment string, want ...string) {
		t.Helper()
		source := convert.Source{Name: "c.yaml", Data: []byte("name: shop\nservices: {web: {image: x, environment: {" + environment + "}}}")}
		options := convert.Options{Env: []string{"TTL=3600", "DB_PASS=shop"}}
		r, err := Apply([]convert.Source{source}, options, func(o Outline) (Site, error) { return Site{Name: o.Name, Own: own}, nil })
		must(t, err)
		f, err := jobspec.Parse("web.hcl", r.Jobs[0].HCL, jobspec.Options{})
		must(t, err)
		own = []*model.Job{f.Job}
		if got := apps.SecretNames(f.Job); !slices.Equal(got, want) {
			t.Errorf("%s has the secrets %v, want %v", environment, got, want)
		}
		for _, name := range want {
			if apps.Units(f.Job)[0].FileSecretPath(name) != "nomad/jobs/web" {
				t.Errorf("the value of %s is not found", name)
			}
		}
	}
	apply("TTL: $TTL, LOGIN: ann/$DB_PASS, TENANT: 7f3c9a1be204", "LOGIN", "TENANT")
	apply("TTL: $TTL, TENANT: local", "TENANT")
	own[0].TaskGroups[0].Tasks[0].Env["OLD"] = "7f3c9a1be204" // earlier versions have stored it as text
	apply("OLD: 7f3c9a1be204, NEW: 7f3c9a1be204", "NEW")
}
