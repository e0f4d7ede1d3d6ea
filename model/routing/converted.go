package routing

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

// LongTimeout is the timeout of a route that comes from a proxy which waited without a limit.
const LongTimeout = 24 * time.Hour

// SplitsSegment reports whether a prefix was probably meant to end within a segment, as those of other proxies can.
// For gRPC, that is a package without the name of a service, which has a capital letter.
func SplitsSegment(r *model.Route) bool {
	grpcPackage := r.Protocol == model.RouteH2C && strings.Contains(r.Path, ".") && r.Path == strings.ToLower(r.Path)
	return !r.Exact && (grpcPackage || strings.TrimRight(r.Path, ".-_~@") != r.Path)
}

// SplitSegmentNote is the format of what a conversion says about such a prefix.
const SplitSegmentNote = "a prefix matches whole segments, so it matches %[1]s/x, but not %[1]sx: write a prefix for each whole name, such as each gRPC service"

// DropUnusedCredentials turns credentials off beside the origin *, where browsers ignored those of other proxies.
func DropUnusedCredentials(c *model.RouteCORS) {
	c.Credentials = c.Credentials && !slices.Contains(c.Origins, "*")
}

// ForOlderServers takes from a converted route what needs feature.Sharing. CORS for one origin becomes fixed headers.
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
