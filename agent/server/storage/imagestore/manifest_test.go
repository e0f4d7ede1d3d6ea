package imagestore

import (
	"strings"
	"testing"
)

func TestManifestIsCountedBeforeItIsDecoded(t *testing.T) {
	parse := func(part string, n int) error {
		_, err := parseManifest([]byte(`{"schemaVersion":2,"manifests":[`+strings.Repeat(part+",", n-1)+part+`]}`), "")
		return err
	}
	if err := parse(`{"mediaType":"a","digest":"b","size":1,"platform":{"os":"linux"},"annotations":{"c":"d"}}`, maxBlobs); err != nil {
		t.Error(err)
	}
	if err := parse("null", 100_000); err == nil || !strings.Contains(err.Error(), "values") {
		t.Errorf("got %v", err)
	}
}
