package deploy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/model/apps"
)

func TestVolumeMustNotHideTheCode(t *testing.T) {
	const file = "FROM base AS first\nWORKDIR /app\nCOPY . .\nFROM first\nCOPY seed /data/"
	for dir, want := range map[string]string{"/app": "the volume at /app would hide", "/data": "Warning: the volume at /data keeps", "/app/media": "<nil>"} {
		said := ""
		r := &run{Options: Options{Say: func(text string) { said += text }}, code: &remote.Project{Dockerfile: []byte(file)}}
		r.before = &apps.App{Waiting: true, Services: []apps.Service{{Volumes: []apps.Volume{{Path: dir, Source: apps.FromSetting}}}}}
		if err := r.checkVolumes(); !strings.HasPrefix(said+fmt.Sprint(err), want) {
			t.Errorf("%s: got %q and %v, want %q", dir, said, err, want)
		}
	}
}
