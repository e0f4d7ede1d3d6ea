package api

import "context"

// Clocks has the cluster's time and the servers' clocks, in Unix nanoseconds.
type Clocks struct {
	Time    int64
	Servers []ServerClock
}

// ServerClock is the clock of a server's machine, or the reason why it was not read.
type ServerClock struct {
	Name string
	Time int64
	// Differs is set if the clock is too far from the cluster's time to be followed.
	Differs bool
	Error   string
}

// Clocks compares the cluster's time with the servers' clocks.
func (c Cluster) Clocks(ctx context.Context) (*Clocks, error) {
	return withoutMeta(getObject[Clocks](ctx, c.c, "/v1/operator/clock", nil))
}

// ResetClock sets the cluster's time to that of most servers' machines.
func (c Cluster) ResetClock(ctx context.Context) (*Clocks, error) {
	var out Clocks
	_, err := c.c.Put(ctx, "/v1/operator/clock/reset", nil, nil, &out)
	return &out, err
}
