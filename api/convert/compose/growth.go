package compose

import (
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
)

// maxGrowth bounds the bytes that ${NAME} expansion adds to one env file, and to all Compose files together. Nested references
// could otherwise grow exponentially.
const maxGrowth = 16 << 20

var errGrowth = fmt.Errorf("${...} adds more than %d MiB of text: look for values that are built from one another", maxGrowth>>20)

var envReference = lazy.Regexp(`\$\{?(\w+)`)

// checkEnvGrowth computes how long an env file's values will be after interpolation, so that oversized ones are refused before
// compose-go builds them.
func checkEnvGrowth(name string, lines []string, known types.Mapping) error {
	lengths := map[string]int{}
	growth := 0
	key := ""
	for i, line := range lines {
		// A line that sets nothing continues the value before it.
		length := lengths[key]
		if at := strings.IndexAny(line, "=:"); at >= 0 {
			key = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line[:at]), "export "))
			length = 0
		}
		length += len(line)
		for _, reference := range envReference().FindAllStringSubmatch(line, -1) {
			added := max(lengths[reference[1]], len(known[reference[1]]))
			length += added
			growth += added
			if growth > maxGrowth {
				return fault(convert.Place{File: name, Line: i + 1}, "%v", errGrowth)
			}
		}
		lengths[key] = length
	}
	return nil
}
