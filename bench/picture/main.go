// SPDX-License-Identifier: Apache-2.0

// Picture copies measurements into the manual, and generates the README's picture from the manual's tables.
// From the root of the repository:
//
//	go run -C bench ./consensus deployments -o markdown > measured.md
//	go run -C bench ./picture "$PWD/measured.md"
//
// Without a file, it keeps the manual's figures.
package main

import (
	"io/fs"
	"log"
	"os"
	"regexp"
)

const (
	dataPage    = "docs/data-performance.md"
	detailsPage = "bench/README.md"
	picturePath = "docs/pictures/compared.svg"
)

// omittedTables matches the names of the measured tables that these two pages do not print.
var omittedTables = regexp.MustCompile(`^ms for an update during restarts|^peaks in MiB`)

func main() {
	log.SetFlags(0)
	var measured []table
	for _, name := range os.Args[1:] {
		text, err := os.ReadFile(name)
		if err != nil {
			log.Fatal(err)
		}
		tables := tablesOf(string(text))
		if tables == nil {
			log.Fatalf("%s has no table: measure with -o markdown", name)
		}
		measured = append(measured, tables...)
	}
	files, err := generate(os.DirFS(".."), measured)
	if err != nil {
		log.Fatal(err)
	}
	for name, text := range files {
		err := os.WriteFile("../"+name, []byte(text), 0o644)
		if err != nil {
			log.Fatal(err)
		}
	}
}

// generate returns the new content of the pages and the picture, by their paths.
func generate(repository fs.FS, measured []table) (map[string]string, error) {
	files := map[string]string{}
	for _, name := range []string{dataPage, detailsPage} {
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			return nil, err
		}
		files[name] = string(text)
	}
	for _, t := range measured {
		if omittedTables.MatchString(t.name()) {
			continue
		}
		page := dataPage
		if findTable(files[page], t.name()) == "" {
			page = detailsPage
		}
		err := replaceTable(files, page, t)
		if err != nil {
			return nil, err
		}
	}
	picture, err := draw(files[dataPage] + "\n" + files[detailsPage])
	files[picturePath] = picture
	return files, err
}
