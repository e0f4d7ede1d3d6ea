package written

import (
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/subpath"
)

// This file says what the name of a file or directory tells about its content.

var (
	temporaryPaths = []string{"/dev", "/proc", "/run", "/sys", "/tmp", "/var/cache", "/var/lib/apt", "/var/lib/nginx", "/var/lock", "/var/run", "/var/tmp"}
	cacheEndings   = []string{
		"/.cache", "/.npm", "/__pycache__", "/node_modules", "/.next/cache", "/bootstrap/cache", "/storage/framework/cache",
		"/storage/framework/views", "/tmp/cache", "/tmp/pids", "/tmp/sockets",
	}
	// incidentalPaths have what images write by themselves at every start.
	incidentalPaths = []string{"/etc/nginx", "/etc/ssl", "/var/log"}
	// systemPaths have what packages install.
	systemPaths = []string{
		"/bin", "/boot", "/lib", "/sbin", "/usr/bin", "/usr/include", "/usr/lib", "/usr/local/bin", "/usr/local/bundle", "/usr/local/lib", "/usr/sbin",
		"/usr/share/doc", "/usr/share/fonts", "/usr/share/icons", "/usr/share/zoneinfo", "/var/lib/dpkg", "/var/lib/rpm", "/var/lib/php", "/etc/pki",
	}
)

// Lists of words, each between spaces.
const (
	uploadDirs = " uploads upload uploaded attachments media storage data files documents photos avatars "
	// scratchDirs never have data: they are logs, caches, dependencies, and the state of tools.
	scratchDirs = " cache caches log logs session sessions coverage vendor venv site-packages deps caddy .bun .bundle .cargo .config .dotnet .gem .git " +
		".gradle .m2 .mozilla .nuget .pki .pm2 .pnpm-store .rustup .venv .yarn "
	// buildDirs have generated code, though some apps also put their uploads or their database there.
	buildDirs = " dist build _build out target generated compiled assets staticfiles packs tmp .tmp temp .next .nuxt .output .svelte-kit .vite .astro .turbo "
	// siteDirs get files from later images, even if this one has none.
	siteDirs = " static public www wwwroot web src "

	codeTypes = " .js .mjs .cjs .jsx .ts .tsx .vue .svelte .css .scss .map .wasm .html .htm .php .py .rb .erb .ex .exs .beam .go .rs .java .class .jar " +
		".dll .so .sh .sql .prisma .lua .pl "
	configTypes = " .json .yml .yaml .toml .ini .conf .cfg .cnf .xml .env .properties .pem .key .crt .lock .sock .tmp "
	mediaTypes  = " .jpg .jpeg .png .gif .webp .avif .heic .pdf .mp3 .mp4 .mov .webm .wav .ogg .doc .docx .xls .xlsx .ppt .pptx .odt .ods "
	// A database of these types or names is one file, and one with parts is a directory.
	databaseTypes = " .db .rdb .aof .duckdb .bolt .mdb .csv "
	databaseNames = " db.json database.json data.json "
	databaseParts = " .sst .ldb .ibd .wt "
)

func isAmong(list, word string) bool {
	return !strings.Contains(word, " ") && strings.Contains(list, " "+strings.ToLower(word)+" ")
}

func hasType(list, name string) bool { return isAmong(list, path.Ext(name)) }

// isTemporary reports whether a path in a container is that of a temporary file or a known cache, which is not kept.
func isTemporary(name string) bool {
	return slices.Contains(temporaryPaths, name) || slices.ContainsFunc(cacheEndings, func(end string) bool { return strings.HasSuffix(name, end) })
}

// IsInTemporary reports whether a path is, or lies below, one that isTemporary or has logs.
func IsInTemporary(name string) bool {
	for dir := name; dir != "/"; dir = path.Dir(dir) {
		if isTemporary(dir) {
			return true
		}
	}
	return subpath.Within(name, "/var/log")
}

// isIncidental reports whether a path is kept with the other files, but is no reason to keep a layer or to tell its owner.
func isIncidental(name string) bool {
	return slices.Contains(incidentalPaths, name) || slices.Contains([]string{".log", ".pid", ".pyc"}, path.Ext(name))
}

// isScratch reports whether nothing at or below a path is an upload or a database.
func isScratch(name string, isDir bool) bool {
	if isTemporary(name) || isIncidental(name) {
		return true
	}
	base := path.Base(name)
	if isDir {
		return slices.Contains(systemPaths, name) || isAmong(scratchDirs, base)
	}
	isRotatedLog := strings.Contains(base, ".log.")
	return isPlaceholder(name) || isRotatedLog || strings.Contains(strings.ToLower(base), "cache")
}

// isPlaceholder reports whether a file is hidden, or only there so that its directory exists.
func isPlaceholder(name string) bool {
	base := strings.ToLower(path.Base(name))
	return strings.HasPrefix(base, ".") || strings.HasPrefix(base, "readme")
}

// isShard reports whether a directory's name is a number or part of a hash, as in uploads/2027 or storage/3f.
func isShard(name string) bool {
	return strings.Trim(name, "0123456789") == "" || len(name) == 2 && name != "db"
}
