package wire

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/plugins"
)

func TestRoundTripSharedVolume(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := generate[plugins.SharedVolume](t, nil)
		check(t, &v, ToSharedVolume, FromSharedVolume)
	})
}
