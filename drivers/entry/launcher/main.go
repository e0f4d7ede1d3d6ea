// Command launcher is a small program that contains only package drivers/entry, and that drivers/entry/embedded embeds. Every
// container start runs it twice, and it starts much faster than the full binary.
package main

import (
	"os"

	"github.com/steppe-project/steppe/drivers/entry"
)

func main() {
	entry.Main(os.Args)
	os.Exit(2) // not started with the launcher's or libcontainer's arguments
}
