// Package scaling holds aliases for backward compatibility. New code uses package model.
package scaling

import "github.com/steppe-project/steppe/model"

// Event is [model.ScalingEvent].
type Event = model.ScalingEvent

// RawJSON is [model.RawJSON].
type RawJSON = model.RawJSON

// Stub is [model.ScalingPolicyStub].
type Stub = model.ScalingPolicyStub

// StubOf is [model.ScalingPolicy.Stub].
func StubOf(p *model.ScalingPolicy) *Stub { return p.Stub() }

// CheckCount is [model.TaskGroup.CheckCount].
func CheckCount(g *model.TaskGroup, count int) error { return g.CheckCount(count) }

// Within is [model.TaskGroup.ClampCount].
func Within(g *model.TaskGroup, count int) int { return g.ClampCount(count) }
