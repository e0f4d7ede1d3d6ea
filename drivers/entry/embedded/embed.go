//go:build steppe_launcher

package embedded

import _ "embed"

//go:embed launcher.bin
var program string
