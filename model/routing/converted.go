package routing

import (
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

// LongTimeout is the timeout for a route converted from another proxy that had no timeout.
const LongTimeout = 24 * time.Hour

// SplitsSegment reports whether a path prefix was probably meant to match part of a segment, which other proxies allow. For
// gRPC, it detects a package name without a service name by the lack of capital letters.
func SplitsSegment(r *model.Route) bool {
	grpcPackage := r.Protocol == model.RouteH2C && strings.Contains(r.Path, ".") && r.Path == strings.ToLower(r.Path)
	return !r.Exact && (grpcPackage || strings.TrimRight(r.Path, ".-_~@") != r.Path)
}

// SplitSegmentNote is the format of the conversion warning for a prefix that SplitsSegment detects.
const SplitSegmentNote = "a prefix matches whole segments, so it matches %[1]s/x, but not %[1]sx: write a prefix for each whole name, such as each gRPC service"

// DropUnusedCredentials turns off Credentials if the origins include *. With other proxies, browsers ignored that combination.
func DropUnusedCredentials(c *model.RouteCORS) {
	c.Credentials = c.Credentials && !slices.Contains(c.Origins, "*")
}
