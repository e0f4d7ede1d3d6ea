package tend

import (
	"context"
	_ "embed"
	"strings"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model/replica/failover"
)

//go:embed trial.sh
var trialScript string

// TrySettings says why the server would not start again with its present settings, and what to do. It returns "" if it would, or
// if that cannot be found out or mended, so that a server that is stuck can still be restarted. It also does so after an order to
// stop, which a switch must not wait for. A start that fails then gets the last good settings.
func (s *Server) TrySettings(ctx context.Context) string {
	health := s.Report().Health
	if canBeMended := health != "" && health != failover.CannotLogIn; !canBeMended || s.mustStop.Load() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, trialLimit)
	defer cancel()
	out, err := s.shell(ctx, trialScript, nil)
	if err != nil {
		return ""
	}
	failure, settings, _ := strings.Cut(string(out), "\n")
	if err := postgres.CheckReachable(postgres.ParseSettings(settings), s.cfg.Paired); err != nil {
		failure = err.Error()
	}
	if failure = line(strings.TrimSpace(failure)); failure == "" {
		return ""
	}
	return "a trial of its settings has failed (" + failure + "). Mend them with ALTER SYSTEM, in steppe db shell -admin"
}
