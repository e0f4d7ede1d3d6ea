package host

import (
	"os"
	"testing"

	"github.com/steppe-project/steppe/plugins/suite"
)

func TestContract(t *testing.T) { suite.Storage(t, New(t.TempDir())) }

func TestParameters(t *testing.T) {
	p := New(t.TempDir())
	for _, bad := range []map[string]string{{"mode": "999"}, {"uid": "-1"}, {"gid": "staff"}, {"size": "1"}} {
		if _, err := p.CreateVolume(t.Context(), "v", bad); err == nil {
			t.Errorf("%v is accepted", bad)
		}
	}
	for _, parameters := range []map[string]string{{"mode": "0750"}, nil} {
		dir, err := p.CreateVolume(t.Context(), "v", parameters)
		if info, _ := os.Stat(dir); err != nil || info.Mode().Perm() != 0o750 {
			t.Errorf("with %v: %v, %v", parameters, info, err)
		}
	}
}
