package compose

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// sections are the top-level keys that declare objects.
var sections = []string{"services", "networks", "volumes", "secrets", "configs"}

// document is a file whose services can be extended.
type document struct {
	scope    *scope
	services *node // nil if the file has none
	// checked is false for a file that is read only for extends. Its services are checked on use.
	checked  bool
	resolved map[string]*node // services with their bases merged in
	open     map[string]bool  // services whose bases are being resolved
}

// resolve returns the checked tree of a file, with what it includes and extends.
func (l *loader) resolve(root *node, s *scope) *node {
	l.proofread(root, false)
	l.interpolate(root, s)
	l.checkExtensionVersion(root)
	c := &checker{l, s}
	root.reset = false
	tree := c.check(fileShape(), root)
	if tree == nil {
		return nil
	}
	if services := tree.get("services"); services != nil && !services.opaque {
		doc := &document{scope: s, services: services.clone(), checked: true, resolved: map[string]*node{}, open: map[string]bool{}}
		for key := range services.entries() {
			services.keys[key] = l.extend(doc, key, 0)
		}
		if !l.compose && !l.opt.SkipInterpolation {
			l.readEnvFiles(services, s) // The docker command does this before it merges files.
		}
	}
	includes := tree.get("include")
	delete(tree.keys, "include")
	if includes == nil {
		return tree
	} else if includes.opaque {
		l.localPath(includes, s)
	}
	included := tree.asMap(map[string]*node{})
	for _, entry := range includes.list() {
		project := l.include(entry, s)
		if n := project.get("x-warden", "zone"); n != nil && n.text != tree.get("x-warden", "zone").str() {
			l.fail(n, "differs from the zone of the file that includes this one", "give both files the same zone, or set the zone on each service")
		}
		l.adopt(included, project)
	}
	return l.merge(fileShape(), included, tree)
}

// localPath makes the path of another stack file absolute. It returns nil after an error.
func (l *loader) localPath(n *node, s *scope) *node {
	switch {
	case n.opaque:
		l.fail(n, "the path has a variable, so the file cannot be read without interpolation", "leave out --skip-interpolation")
	case strings.Contains(n.text, "://") || strings.HasPrefix(n.text, "git@"):
		l.fail(n, "names a remote file, and Warden fetches none", "download the file, and name the copy")
	default:
		path := *n
		path.text = (&checker{l, s}).absolute(n.text)
		return &path
	}
	l.unread = true
	return nil
}

// below returns the scope for the files of another folder.
func (s *scope) below(dir string, vars *variables) *scope {
	shown := dir
	if rel, err := filepath.Rel(s.dir, dir); err == nil {
		shown = filepath.Join(s.shown, rel)
	}
	return &scope{dir: dir, shown: shown, vars: vars, bases: map[string]*document{}}
}

// include returns the merged files of an entry of include, or nil.
func (l *loader) include(entry *node, outer *scope) (tree *node) {
	var inner *scope
	paths := entry.get("path").list()
	if entry.opaque || entry.get("path").opaqueText() != "" {
		paths = []*node{entry.part(textNode, "")}
		paths[0].opaque = true
	}
	for _, n := range paths {
		if n = l.localPath(n, outer); n == nil {
			continue
		}
		identity, err := filepath.EvalSymlinks(n.text)
		if err == nil && slices.Contains(l.including, identity) {
			l.stop(n, n.shown()+" includes itself", "remove one include of the cycle")
		} else if len(l.including) >= depthMax {
			l.stop(n, fmt.Sprintf("includes are nested more than %d levels deep", depthMax), "include the files from the main file")
		}
		root := l.parse(l.readText(n, outer))
		if root == nil {
			l.unread = true
			continue
		}
		if inner == nil {
			inner = l.includeScope(entry, filepath.Dir(n.text), outer)
		}
		l.including = append(l.including, identity)
		tree = l.merge(fileShape(), tree, l.resolve(root, inner))
		l.including = l.including[:len(l.including)-1]
	}
	return tree
}

// includeScope returns the folder and the variables of an included project. As the specification
// says, its env_file defaults to the file .env in its folder.
func (l *loader) includeScope(entry *node, dir string, outer *scope) *scope {
	if n := entry.get("project_directory"); !n.empty() {
		dir = n.text
	}
	paths := entry.get("env_file").list()
	if info, err := os.Stat(filepath.Join(dir, ".env")); err == nil && !info.IsDir() && entry.get("env_file") == nil {
		paths = []*node{entry.get("path").part(textNode, filepath.Join(dir, ".env"))}
		paths[0].written, paths[0].variable = ".env", false
	}
	var files []*text
	for _, path := range paths {
		if !path.opaque {
			files = append(files, l.readText(path, outer))
		}
	}
	return outer.below(dir, l.withDefaults(outer.vars, files))
}

// adopt adds the objects of an included project to those of the other projects.
func (l *loader) adopt(all, project *node) {
	for _, section := range sections {
		for key, n := range project.get(section).entries() {
			if all.keys[section] == nil {
				all.keys[section] = project.get(section).asMap(map[string]*node{})
			}
			if other := all.get(section, key); other == nil && l.spend(n, 1, 0) {
				all.keys[section].keys[key] = n
			} else if other != nil && !equal(other, n) {
				l.fail(n, "is declared differently at "+other.place(),
					"rename one of them, or list both files under one path of include to merge them")
			}
		}
	}
}

func equal(a, b *node) bool {
	return a != nil && b != nil && a.kind == b.kind && a.text == b.text &&
		maps.EqualFunc(a.keys, b.keys, equal) && slices.EqualFunc(a.items, b.items, equal)
}

// extend returns a service of doc with its bases merged in, or nil if the service is not valid.
func (l *loader) extend(doc *document, key string, depth int) *node {
	if service, ok := doc.resolved[key]; ok {
		return service
	}
	service := doc.services.get(key)
	if !doc.checked {
		l.proofread(service, false)
		l.interpolate(service, doc.scope)
		service = (&checker{l, doc.scope}).check(fileShape().keys["services"].each, service)
	}
	if extends := service.get("extends"); extends != nil && !service.reset {
		doc.open[key] = true
		base := l.base(doc, extends, depth)
		delete(doc.open, key)
		own := service.clone()
		delete(own.keys, "extends")
		own.override = false
		if base == nil {
			l.unread = true
		} else if l.spendTree(extends, base) {
			own = l.merge(fileShape().keys["services"].each, base, own)
		}
		service = service.asMap(own.keys)
	}
	doc.resolved[key] = service
	return service
}

// base returns the service that extends names, or nil after an error.
func (l *loader) base(doc *document, extends *node, depth int) *node {
	name := extends.get("service")
	if name == nil || name.opaque {
		l.fail(extends, "the name of the service is reset, or has a variable that is not replaced", "name the service")
		return nil
	}
	if file := extends.get("file"); !file.empty() {
		if doc = l.baseFile(file, doc.scope); doc == nil {
			return nil
		}
	}
	switch {
	case doc.services.get(name.text) == nil:
		var known map[string]*node
		if doc.services != nil {
			known = doc.services.keys
		}
		l.fail(name, "there is no service "+name.shown()+" to extend", suggestion(l, name.text, known, "name a service of this file, or add the key file"))
	case doc.open[name.text]:
		l.fail(name, "the service "+name.shown()+" extends itself", "remove one extends of the cycle")
	case depth >= depthMax:
		l.stop(name, fmt.Sprintf("the chain of extends is longer than %d services", depthMax), "extend the common base directly")
	default:
		return l.extend(doc, name.text, depth+1)
	}
	return nil
}

// baseFile reads the file that the key "extends" of a service refers to. Relative paths in that
// file start in the file's own folder.
func (l *loader) baseFile(file *node, s *scope) *document {
	if file = l.localPath(file, s); file == nil {
		return nil
	}
	doc, known := s.bases[file.text]
	if known {
		return doc
	}
	if root := l.parse(l.readText(file, s)); root != nil {
		doc = &document{scope: s.below(filepath.Dir(file.text), s.vars), services: root.get("services"), resolved: map[string]*node{}, open: map[string]bool{}}
		doc.scope.bases = s.bases
	}
	s.bases[file.text] = doc
	return doc
}
