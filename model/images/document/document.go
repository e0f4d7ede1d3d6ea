// Package document decodes the manifests, indexes and configurations of images, which any team or registry may have written.
package document

import (
	"encoding/json"
	"fmt"

	"github.com/steppe-project/steppe/model"
)

// maxValues bounds the memory of a decoded document. Its size does not, because two bytes in a list become a whole descriptor.
const maxValues = 50_000

// Decode is like json.Unmarshal, but refuses a text that would take too much memory.
func Decode(data []byte, into any) error {
	if n := model.CountJSON(data).Values; n > maxValues {
		return fmt.Errorf("it has %d values, and the limit is %d", n, maxValues)
	}
	return json.Unmarshal(data, into)
}
