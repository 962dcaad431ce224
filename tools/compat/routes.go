package main

import (
	"go/ast"
	"regexp"
	"strings"
)

var routePattern = regexp.MustCompile(`^(GET|HEAD|POST|PUT|DELETE) /\S*$`)

// readRoutes returns the HTTP routes of the daemon: the string literals that have the form of a
// pattern of http.ServeMux. It leaves out the dashboard's routes, which only its own page calls.
func readRoutes(src source) facts {
	found := facts{}
	for dir, files := range src.files {
		if top, _, _ := strings.Cut(dir, "/"); top == "dashboard" || top == "test" {
			continue
		}
		for _, file := range files {
			for n := range ast.Preorder(file) {
				if routePattern.MatchString(literal(n)) {
					found["route "+literal(n)] = ""
				}
			}
		}
	}
	return found
}
