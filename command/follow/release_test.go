package follow

import (
	"io"
	"testing"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/apps"
)

func TestWatchFailsForABadReleaseThatStaysLive(t *testing.T) {
	for step, fails := range map[string]bool{apps.KeptLive + "web keeps crashing": true, "starting web": false} {
		o := &base.IO{Out: io.Discard, Err: io.Discard, WaitsForWatch: true}
		if err := Watch(t.Context(), o, &apps.Release{Status: apps.Live, Steps: []string{step}}); fails != (err != nil) {
			t.Errorf("after %q: %v", step, err)
		}
	}
}
