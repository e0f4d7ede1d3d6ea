package postgres

import "strings"

// OutsideWarning precedes the names of the tablespaces that a backup lacks. Nodes send it and servers store it, so it must not be reworded.
const OutsideWarning = "these tablespaces lie outside the volume, and are NOT BACKED UP: "

// LacksData reports whether one of a backup's warnings says that tables were left out.
func LacksData(warning string) bool { return strings.HasPrefix(warning, OutsideWarning) }
