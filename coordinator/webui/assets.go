package webui

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"strings"
	"sync"
)

//go:embed files/*.html files/*.css files/*.js files/*.svg
var embedded embed.FS

// contentSecurityPolicy lets the web UI load from and connect to this node only, and forbids inline scripts and styles, so that
// names and labels from users cannot become code. The exception is another node's icon, which shows that the node responds. A list of the
// nodes would reveal their addresses before the login.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' *:*/page/icon.svg; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8",
	".svg": "image/svg+xml",
}

// asset is a file for the browser.
type asset struct {
	contentType, etag string
	plain, gzipped    []byte
}

// scriptFiller matches the comments of a script or style sheet, which are a quarter of the download, and its indentation. No line within a
// template literal may start like a comment, and no literal may contain " // ".
var scriptFiller = regexp.MustCompile(`(?m)^ *(//.*|/\*(?s:.*?)\*/)|^ +| // .*|/\*\* @type .*?\*/ `)

// blankComments removes what scriptFiller matches. Line numbers do not change.
func blankComments(script []byte) []byte {
	return scriptFiller.ReplaceAllFunc(script, func(comment []byte) []byte {
		return bytes.Repeat([]byte("\n"), bytes.Count(comment, []byte("\n")))
	})
}

// readAssets reads and compresses the files once.
var readAssets = sync.OnceValue(func() map[string]asset {
	all := map[string]asset{}
	names, err := fs.Glob(embedded, "files/*")
	if err != nil {
		panic(err) // the pattern is a constant
	}
	for _, name := range names {
		b, err := embedded.ReadFile(name)
		if err != nil {
			panic(err) // the file is embedded in the binary
		}
		if ext := path.Ext(name); ext == ".js" || ext == ".css" {
			b = blankComments(b)
		}
		var small bytes.Buffer
		zip, _ := gzip.NewWriterLevel(&small, gzip.BestCompression) // the level is a constant
		_, _ = zip.Write(b)                                         // writing to memory cannot fail
		_ = zip.Close()
		all[path.Base(name)] = asset{
			contentType: contentTypes[path.Ext(name)],
			etag:        fmt.Sprintf(`"%x"`, sha256.Sum256(b)),
			plain:       b,
			gzipped:     small.Bytes(),
		}
	}
	return all
})

// isLoopback reports whether a host is on the browser's own machine, which browsers trust without TLS.
func isLoopback(hostport string) bool {
	host := (&url.URL{Host: hostport}).Hostname()
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}

// assetHandler serves index.html at the root, and all static files under /page/.
var assetHandler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/page/")
	if r.URL.Path == "/" {
		name = "index.html"
	}
	a, ok := readAssets()[name]
	if !ok {
		http.NotFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	if r.TLS != nil || isLoopback(r.Host) { // elsewhere browsers ignore it, and log an error
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	h.Set("Cache-Control", "no-cache") // revalidate each time, because the node may have been upgraded
	h.Set("ETag", a.etag)
	h.Set("Vary", "Accept-Encoding")
	if r.Header.Get("If-None-Match") == a.etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", a.contentType)
	body := a.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = a.gzipped
	}
	h.Set("Content-Length", fmt.Sprint(len(body)))
	if r.Method != http.MethodHead {
		_, _ = w.Write(body) // the client is gone
	}
})
