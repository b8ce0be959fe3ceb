// SPDX-License-Identifier: Apache-2.0

// Picture copies measurements into the manual, and generates the README's picture from the manual's tables.
// The script bench/measure calls it with the files of a run. Without a file, it keeps the manual's figures.
package main

import (
	"io/fs"
	"log"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	dataPage    = "docs/data-performance.md"
	picturePath = "docs/pictures/compared.svg"
)

// pages have the published tables.
var pages = []string{dataPage, "docs/performance.md", "docs/memory.md", "bench/README.md"}

// detailTables is the name of the tables of peers that no page prints.
const detailTables = "nodes"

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
	for _, name := range pages {
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			return nil, err
		}
		files[name] = string(text)
	}
	for _, t := range measured {
		if t.name() == detailTables {
			continue
		}
		err := replaceTable(files, t)
		if err != nil {
			return nil, err
		}
	}
	picture, err := draw(strings.Join(slices.Collect(maps.Values(files)), "\n"))
	files[picturePath] = picture
	return files, err
}
