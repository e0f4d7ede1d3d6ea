package state

import (
	"iter"

	"github.com/steppe-project/steppe/model/images"
)

// TableImages holds the records of loaded images.
const TableImages Table = "images"

var imageSchema = declare(keyed(TableImages, 80, func(i *images.Image) string { return i.Digest }).called("image"))

// Image returns the record of the loaded image with a digest, or nil.
func (s *Snapshot) Image(digest string) *images.Image { return imageSchema.get(s, digest) }

// Images yields the records of all loaded images, by digest.
func (s *Snapshot) Images() iter.Seq[*images.Image] { return imageSchema.all(s) }
