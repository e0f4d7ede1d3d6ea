//go:build !steppe_launcher

package embedded

var program string
