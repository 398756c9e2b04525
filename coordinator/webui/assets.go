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
