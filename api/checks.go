package api

import "context"

// AllocCheck is a health check with its newest result.
type AllocCheck struct {
	ID, Check, Group, Task, Service string
	Mode                            string // "healthiness", or "readiness" for a check that deployments ignore
	Status                          string // success, failure or pending
	Health                          string // passing, warning, critical or pending
	Output                          string
	StatusCode                      int   // the response status, for an HTTP check
	Timestamp                       int64 // unix seconds
}

// Checks reads the health checks that run in an allocation, by their id.
func (a Allocations) Checks(ctx context.Context, id string) (map[string]AllocCheck, error) {
	return withoutMeta(get[map[string]AllocCheck](ctx, a.c, "/v1/client/allocation/"+esc(id)+"/checks", nil))
}
