// Command notices writes packaging/notices_gen.txt.gz, the licence notices of all that Steppe links or bundles. With -sbom, it
// prints the components of a binary in the CycloneDX format instead, and fails if one has no notice. Its further arguments are
// then the C libraries, as NAME=VERSION.
package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/packaging"
)

//go:generate go run . -root ../../..

func main() {
	log.SetFlags(0)
	log.SetPrefix("notices: ")
	root := flag.String("root", ".", "the root of the checkout")
	binary := flag.String("sbom", "", "the binary whose components to print")
	version := flag.String("version", "", "the version of that binary")
	flag.Parse()
	notices, err := packaging.Notices()
	if err != nil {
		log.Fatal(err)
	}
	if *binary != "" {
		err = writeSBOM(os.Stdout, *binary, *version, flag.Args(), notices)
	} else {
		err = generate(*root, notices)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// generate leaves the file alone if it has the right text, because another version of Go may compress that differently.
func generate(root, present string) error {
	all, err := collect(root)
	if err != nil || render(all) == present {
		return err
	}
	var file bytes.Buffer
	w := gzip.NewWriter(&file)
	_, err = io.WriteString(w, render(all))
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, "packaging", "notices_gen.txt.gz"), file.Bytes(), 0o644)
}
