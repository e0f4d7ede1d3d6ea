package model

import (
	"time"
)

// Limits of AutopilotConfiguration.
const (
	MinLastContact   = 10 * time.Millisecond
	MaxLastContact   = 24 * time.Hour
	MaxStabilization = 24 * time.Hour
	MaxTrailingLogs  = 1_000_000
	MaxMinQuorum     = 50
)

// Check rejects settings outside the limits, and names the allowed range. The limits only exclude absurd values,
// such as those under which no server is ever healthy.
func (c *AutopilotConfiguration) Check() error {
	switch {
	case c.LastContactThreshold < MinLastContact || c.LastContactThreshold > MaxLastContact:
		return Errorf(CodeInvalid, "invalid LastContactThreshold %v: it is how long a healthy server may be without contact, from %v to %v (usually 200ms)",
			c.LastContactThreshold, MinLastContact, MaxLastContact)
	case c.MaxTrailingLogs < 1 || c.MaxTrailingLogs > MaxTrailingLogs:
		return Errorf(CodeInvalid, "invalid MaxTrailingLogs %d: it is how many log entries a healthy server may lag behind, from 1 to %d (usually 250)",
			c.MaxTrailingLogs, MaxTrailingLogs)
	case c.MinQuorum > MaxMinQuorum:
		return Errorf(CodeInvalid, "invalid MinQuorum %d: it is how many servers are kept at least, from 0 to %d (usually 0)", c.MinQuorum, MaxMinQuorum)
	case c.ServerStabilizationTime < 0 || c.ServerStabilizationTime > MaxStabilization:
		return Errorf(CodeInvalid, "invalid ServerStabilizationTime %v: it is how long a new server must be healthy before it votes, "+
			"from 0s to %v (usually 10s)", c.ServerStabilizationTime, MaxStabilization)
	}
	return nil
}
