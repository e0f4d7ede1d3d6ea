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
	values := postgres.ParseSettings(settings)
	if err := postgres.CheckReachable(values, s.cfg.Paired); err != nil {
		failure = err.Error()
	}
	if strings.TrimSpace(failure) == "" {
		failure = s.trySessionLibraries(ctx, values)
	}
	if failure = line(strings.TrimSpace(failure)); failure == "" {
		return ""
	}
	return "a trial of its settings has failed (" + failure + "). Mend them with ALTER SYSTEM, in steppe db shell -admin"
}

// trySessionLibraries says why no app could log in with the libraries that each session is to load, or returns "". A server starts
// without looking for those, and the node's own sessions load none.
func (s *Server) trySessionLibraries(ctx context.Context, values map[string]string) string {
	try := func(settings map[string]string) error {
		conn, err := s.logInWith(ctx, "postgres", settings)
		if err == nil {
			hangUp(conn)
		}
		return err
	}
	for _, name := range []string{"session_preload_libraries", "local_preload_libraries"} {
		if values[name] == "" {
			continue
		}
		if err := try(map[string]string{name: values[name]}); isRefusal(err) && try(nil) == nil {
			return name + ": " + causeOf(err)
		}
	}
	return ""
}
