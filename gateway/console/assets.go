package console

import (
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"

	"shardstream/gateway/transport"
	"shardstream/internal/payload"
)

// built holds what `make generate ONLY=console` builds from the folder web.
//
//go:embed assets
var built embed.FS

type asset struct {
	plain, gzipped []byte
	etag           string
}

// assets returns the built files by name. It compresses them when the first viewer arrives. Reading
// embedded files cannot fail.
var assets = sync.OnceValue(func() map[string]asset {
	all := make(map[string]asset)
	files, _ := built.ReadDir("assets")
	for _, file := range files {
		plain, _ := built.ReadFile("assets/" + file.Name())
		all[file.Name()] = asset{plain, payload.Gzip(plain), fmt.Sprintf(`W/"%.12x"`, sha256.Sum256(plain))}
	}
	return all
})

// answerAsset serves the page's files to anybody. They contain nothing about the cluster.
func answerAsset(r *transport.Request) transport.Reply {
	name, ok := strings.CutPrefix(r.Path, PagePath)
	if !ok {
		return transport.Reply{Status: http.StatusFound, Fields: []transport.Field{{Name: "Location", Value: PagePath}}}
	}
	name = cmp.Or(name, "index.html")
	file, ok := assets()[name]
	if !ok || (r.Method != http.MethodGet && r.Method != http.MethodHead) {
		return errorReply(refuse(http.StatusNotFound, "UnknownRoute", "The console is at %s.", PagePath))
	}
	reply := transport.Reply{
		Status: http.StatusOK, ContentType: cmp.Or(mime.TypeByExtension(path.Ext(name)), "text/plain; charset=utf-8"), Body: file.plain,
		// The names stay the same in each release, so browsers must revalidate.
		Fields: []transport.Field{{Name: "ETag", Value: file.etag}, {Name: "Cache-Control", Value: "no-cache"}, {Name: "Vary", Value: "Accept-Encoding"}},
	}
	switch {
	case r.Header.Get("If-None-Match") == file.etag:
		reply.Status, reply.Body = http.StatusNotModified, nil
	case strings.Contains(r.Header.Get("Accept-Encoding"), "gzip"):
		reply.Body, reply.Fields = file.gzipped, append(reply.Fields, transport.Field{Name: "Content-Encoding", Value: "gzip"})
	}
	return reply
}
