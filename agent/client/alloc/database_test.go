package alloc

import (
	"errors"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replica/failover"
)

func TestReadinessOfADatabase(t *testing.T) {
	refused := errors.New("connection refused")
	for name, c := range map[string]struct {
		isPaired bool
		report   failover.Report
		admits   error
		want     string
	}{
		"a single server":               {false, failover.Report{}, nil, model.CheckPassing},
		"a primary":                     {true, failover.Report{State: failover.Primary, Ready: true}, nil, model.CheckPassing},
		"a replica that catches up":     {true, failover.Report{State: failover.Standby}, nil, model.CheckCritical},
		"a member before its report":    {true, failover.Report{}, nil, model.CheckPending},
		"a member that is down, silent": {true, failover.Report{}, refused, model.CheckCritical},
	} {
		if got := readiness(c.isPaired, c.report, func() error { return c.admits }); got.Status != c.want {
			t.Errorf("%s is %s, want %s", name, got.Status, c.want)
		}
	}
}
