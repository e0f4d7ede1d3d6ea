package routing

import (
	"maps"
	"slices"
	"strconv"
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

// ForOlderServers removes the settings that need feature.Sharing from a converted route. CORS for a single origin is replaced
// by fixed headers.
func ForOlderServers(r *model.Route) {
	c := r.CORS
	r.Compress = false
	r.CORS = nil
	if c == nil || len(c.Origins) != 1 {
		return
	}
	headers := map[string]string{
		"Access-Control-Allow-Origin":   c.Origins[0],
		"Access-Control-Allow-Methods":  strings.Join(c.Methods, ","),
		"Access-Control-Allow-Headers":  strings.Join(c.Headers, ","),
		"Access-Control-Expose-Headers": strings.Join(c.ExposeHeaders, ","),
	}
	if c.Credentials {
		headers["Access-Control-Allow-Credentials"] = "true"
	}
	if c.MaxAge > 0 {
		headers["Access-Control-Max-Age"] = strconv.Itoa(int(c.MaxAge.Seconds()))
	}
	maps.DeleteFunc(headers, func(_, value string) bool { return value == "" })
	maps.Copy(headers, r.ResponseHeaders)
	r.ResponseHeaders = headers
}
