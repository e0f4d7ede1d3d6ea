// Package wire is the gRPC form of the plugin contracts: generated messages and
// services in its subpackages, and here the conversions between them and the
// types of package plugins.
//
// To* functions turn a contract value into a message, From* functions the
// reverse. Both accept nil and give nil. From(To(x)) equals x except that empty
// maps, slices and byte slices come back nil, numbers outside of the wire's
// range are clamped to it, and times lose their location and monotonic part.
// From accepts whatever a foreign process may have sent: nil sub-messages,
// unknown enum values, NaN.
//
//	reply := &driver.CapabilitiesResponse{Capabilities: wire.ToCapabilities(caps)}
//	caps := wire.FromCapabilities(reply.GetCapabilities())
package wire

//go:generate go run ../../internal/tools/protogen plugins/wire/shared/shared.proto plugins/wire/hclspec/hclspec.proto plugins/wire/base/base.proto
//go:generate go run ../../internal/tools/protogen plugins/wire/device/device.proto plugins/wire/driver/driver.proto plugins/wire/network/network.proto
//go:generate go run ../../internal/tools/protogen plugins/wire/image/image.proto plugins/wire/storage/storage.proto

import (
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// ToTime converts a time. The zero time becomes nil.
func ToTime(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// FromTime converts a timestamp to UTC. It returns the zero time for nil and for years outside 1 to 9999.
func FromTime(t *timestamppb.Timestamp) time.Time {
	if !t.IsValid() {
		return time.Time{}
	}
	return t.AsTime()
}

// FromDuration converts a duration, clamping it to the range of time.Duration. nil becomes 0.
func FromDuration(d *durationpb.Duration) time.Duration {
	return d.AsDuration()
}

// int32Of clamps n to the wire's 32 bits.
func int32Of(n int) int32 {
	return int32(max(math.MinInt32, min(math.MaxInt32, n)))
}

// uint32Of clamps n to the wire's unsigned 32 bits.
func uint32Of(n int) uint32 {
	return uint32(max(0, min(math.MaxUint32, n)))
}

// each applies convert to every element of a slice. It returns nil for an empty slice.
func each[A, B any](in []A, convert func(A) B) []B {
	if len(in) == 0 {
		return nil
	}
	out := make([]B, len(in))
	for i, v := range in {
		out[i] = convert(v)
	}
	return out
}

// eachValue applies convert to every value of a map. It returns nil for an empty map.
func eachValue[A, B any](in map[string]A, convert func(A) B) map[string]B {
	if len(in) == 0 {
		return nil
	}
	out := make(map[string]B, len(in))
	for k, v := range in {
		out[k] = convert(v)
	}
	return out
}

// filled returns nil for an empty slice, so that values survive a round trip unchanged.
func filled[T any](in []T) []T {
	if len(in) == 0 {
		return nil
	}
	return in
}

// filledMap returns nil for an empty map.
func filledMap[T any](in map[string]T) map[string]T {
	if len(in) == 0 {
		return nil
	}
	return in
}
