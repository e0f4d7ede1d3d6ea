package settings

import (
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// withRegions returns the result of a change, with the app's other regions. A request reaches only one, and whoever replaces a
// leaked secret has to know that.
func (d *draft) withRegions() apps.Result {
	result, app := d.result, d.intent.App
	if d.write.Release != nil {
		app = d.write.Release.App
	}
	for _, job := range d.snap.Target(d.namespace, app).Jobs {
		for _, name := range job.Multiregion.Names() {
			if name != job.Region {
				seq.AddOnce(&result.OtherRegions, name)
			}
		}
	}
	if len(result.OtherRegions) > 0 {
		addOnce(&result.Warnings, "this is for region %s alone, and %s also runs in %s: make the change there too",
			d.Region, app, strings.Join(result.OtherRegions, ", "))
	}
	return result
}
