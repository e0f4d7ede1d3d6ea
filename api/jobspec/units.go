package jobspec

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/zclconf/go-cty/cty"
)

// Numbers beyond these were most likely meant in another unit.
const (
	leastMHz    = 10       // a smaller number probably means cores
	mostMemory  = 15 << 20 // MB; a larger number probably means bytes
	mostDisk    = 50 << 20 // MB; a larger number probably means bytes
	leastDiskMB = 10       // a smaller number probably means GB
)

// unitDoubt returns a warning if a bare number was probably meant in another unit. A duration of a second or more
// in nanoseconds gets none, because generators write those on purpose.
func unitDoubt(v cty.Value, plain any, f *field) string {
	n, _ := plain.(int64)
	switch {
	case n <= 0 || f.percent:
	case f.kind == kindDuration && v.Type() == cty.Number && n < int64(time.Second):
		return fmt.Sprintf(`has no unit and means %s: write "%ds" for seconds`, time.Duration(n), n)
	case f.json == "CPU" && n < leastMHz:
		return fmt.Sprintf("means %d MHz: write cores = %d for whole cores", n, n)
	case f.json == "SizeMB" && n < leastDiskMB:
		return fmt.Sprintf("means %d MB: write %d for %d GB", n, n<<10, n)
	case strings.HasSuffix(f.json, "MB") && (n > mostDisk || n > mostMemory && f.json != "SizeMB"):
		return fmt.Sprintf("is in MB, not in bytes: write %d for that many bytes", n>>20)
	}
	return ""
}

// unitHint returns a hint for a rejected string that lacks a unit, or has one where none is allowed.
func unitHint(v cty.Value, f *field) string {
	if v.IsNull() || v.Type() != cty.String {
		return ""
	}
	_, notNumber := strconv.ParseFloat(v.AsString(), 64)
	switch {
	case f.kind == kindDuration && notNumber == nil:
		return fmt.Sprintf(`the unit is missing: "%.20ss" for seconds`, v.AsString())
	case f.kind == kindDuration && strings.HasSuffix(v.AsString(), "d"):
		return `the largest unit is the hour: a day is "24h"`
	case f.percent:
		return "it counts percent and takes no sign, as in 70"
	case strings.HasSuffix(f.json, "MB"):
		return "it counts MB and takes no unit: 1024 is 1 GB"
	case f.json == "CPU":
		return "it counts MHz and takes no unit"
	case f.json == "CPULimit":
		return "it counts cores and takes no unit, as in 0.5"
	}
	return ""
}
