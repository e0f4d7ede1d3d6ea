//go:build steppe_launcher

package embedded

import _ "embed"

// program is compressed with gzip.
//
//go:embed launcher.bin
var program string
