package state

import (
	"iter"

	"github.com/steppe-project/steppe/model/images"
)

// TableImages holds the records of loaded images.
const TableImages Table = "images"

var imageSchema = declare(keyed(TableImages, 80, (*images.Image).Key).called("image").counted())

// Image returns the record with a key (see images.Image.Key), or nil.
func (s *Snapshot) Image(key string) *images.Image { return imageSchema.get(s, key) }

// ImageIn returns the record that a digest stands for in a namespace, or nil. That is the namespace's own if it has pushed the image.
func (s *Snapshot) ImageIn(namespace, digest string) *images.Image {
	own, other := s.Image(images.OwnID(namespace, digest)), s.Image(digest)
	if own != nil && (!own.Removed || other == nil) {
		return own
	}
	return other
}

// Images yields the records of all loaded images, by key.
func (s *Snapshot) Images() iter.Seq[*images.Image] { return imageSchema.all(s) }
