package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

type language int

const (
	other language = iota
	python
	javaScript
	shell
)

var (
	extensions = map[string]language{
		".py": python, ".pyi": python,
		".js": javaScript, ".mjs": javaScript, ".cjs": javaScript, ".jsx": javaScript,
		".ts": javaScript, ".mts": javaScript, ".cts": javaScript, ".tsx": javaScript,
		".sh": shell, ".bash": shell, ".bats": shell,
	}
	interpreters = map[string]language{"python": python, "node": javaScript, "sh": shell, "bash": shell, "dash": shell}
	shebang      = regexp.MustCompile(`^#!.*?[/ ](python|node|sh|bash|dash)[\d.]*\s`)
	testFile     = regexp.MustCompile(`(^|/)(tests?/|testdata/|test_[^/]*$|[^/]*_test\.py$|conftest\.py$)`)
)

func isTest(file string) bool { return testFile.MatchString(file) }

// findFiles returns the files to check, by language: all that Git tracks or would add, except the exempt files.
func findFiles(root string) (map[language][]string, error) {
	exempt, err := readExempt(root)
	if err != nil {
		return nil, err
	}
	listed, err := exec.Command("git", "-C", root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		return nil, fmt.Errorf("list the files with git: %w", err)
	}
	files := map[language][]string{}
	for file := range strings.FieldsFuncSeq(string(listed), func(r rune) bool { return r == 0 }) {
		if exempt[file] {
			continue
		}
		lang, err := detectLanguage(filepath.Join(root, file))
		if err != nil {
			return nil, err
		}
		if lang == javaScript && (extensions[path.Ext(file)] != javaScript || strings.Contains(path.Base(file), ".min.")) {
			return nil, fmt.Errorf("oxlint would silently ignore %s: give the file the extension .mjs or .js, without .min", file)
		}
		files[lang] = append(files[lang], file)
	}
	return files, nil
}

// readExempt rejects an entry without a file, which would exempt a new file of that name.
func readExempt(root string) (map[string]bool, error) {
	list := path.Join(configDir, "exempt.txt")
	text, err := os.ReadFile(filepath.Join(root, list))
	if err != nil {
		return nil, err
	}
	exempt := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		file := strings.TrimSpace(line)
		if file == "" || file[0] == '#' {
			continue
		}
		if _, err := os.Stat(filepath.Join(root, file)); err != nil {
			return nil, fmt.Errorf("%s lists %s, which does not exist: update or remove the line", list, file)
		}
		exempt[file] = true
	}
	return exempt, nil
}

func detectLanguage(file string) (language, error) {
	info, err := os.Lstat(file)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !info.Mode().IsRegular()) {
		return other, nil // Git also lists links, and files whose deletion is not committed.
	}
	if lang, known := extensions[filepath.Ext(file)]; known {
		return lang, nil
	}
	f, err := os.Open(file)
	if err != nil {
		return other, err
	}
	defer f.Close()
	start, err := io.ReadAll(io.LimitReader(f, 256))
	if match := shebang.FindSubmatch(start); match != nil {
		return interpreters[string(match[1])], nil
	}
	return other, err
}
