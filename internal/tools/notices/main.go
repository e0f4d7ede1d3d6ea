// Command notices writes packaging/notices_gen.txt, the licence notices of all that Steppe links or bundles. With -sbom, it
// prints the components of a binary in the CycloneDX format instead, and fails if one has no notice. Its further arguments are
// then the C libraries, as NAME=VERSION.
package main

import (
	"flag"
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
	var err error
	if *binary != "" {
		err = writeSBOM(os.Stdout, *binary, *version, flag.Args(), packaging.Notices)
	} else {
		err = generate(*root)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func generate(root string) error {
	all, err := collect(root)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, "packaging", "notices_gen.txt"), []byte(render(all)), 0o644)
}
