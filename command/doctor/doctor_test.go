//go:build linux

package doctor

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

func TestNeedsRoot(t *testing.T) {
	for asked, wantsToken := range map[error]bool{model.Errorf(model.CodeDenied, "Permission denied"): true, api.ErrNoAgent: false} {
		text := needsRoot(asked).Error()
		if !strings.Contains(text, "sudo steppe doctor") || strings.Contains(text, "STEPPE_TOKEN") != wantsToken {
			t.Error(text)
		}
	}
}
