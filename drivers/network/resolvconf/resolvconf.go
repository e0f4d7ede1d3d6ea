// Package resolvconf reads resolv.conf(5). It exists because the parser in miekg/dns drops most options.
package resolvconf

import (
	"os"
	"strings"

	"github.com/steppe-project/steppe/plugins"
)

// Read parses a resolv.conf. A missing file reads as empty.
func Read(path string) *plugins.DNSConfig {
	c := &plugins.DNSConfig{}
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch words[0] {
		case "nameserver":
			c.Servers = append(c.Servers, words[1])
		case "search", "domain": // the last one counts
			c.Searches = words[1:]
		case "options":
			c.Options = append(c.Options, words[1:]...)
		}
	}
	return c
}
