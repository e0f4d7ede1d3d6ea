// Command vet has the checks of the source that need types. Run it in the module's root:
//
//	go run ./internal/tools/vet ./...
package main

import (
	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/multichecker"
)

func main() {
	multichecker.Main(
		&analysis.Analyzer{Name: "errchain", Doc: "report steps in cmp.Or that also run after a failure", Run: checkChains},
		&analysis.Analyzer{Name: "verdicts", Doc: "report code that judges an instance or a backup by itself", Run: checkFacts},
	)
}
