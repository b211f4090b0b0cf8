package httproute

import (
	"bufio"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"
)

const (
	typeEncodedForm   = "application/x-www-form-urlencoded"
	typeMultipartForm = "multipart/form-data"
)

// hasParsedForm reports whether middleware has read a form from the body of req.
func hasParsedForm(req *http.Request) bool {
	hasFiles := req.MultipartForm != nil && len(req.MultipartForm.File) > 0
	return req.Body != nil && (hasFiles || len(req.PostForm) > 0)
}

// isOverriddenPost reports whether middleware has parsed the encoded form of a POST, and has then
// changed the method to one for which net/http parses no such form, such as DELETE.
func isOverriddenPost(req *http.Request) bool {
	switch req.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
		return false
	}
	if len(req.PostForm) == 0 || req.MultipartForm != nil {
		return false
	}
	return strings.EqualFold(req.Form.Get("_method"), req.Method) ||
		strings.EqualFold(req.Header.Get("X-HTTP-Method-Override"), req.Method)
}

// restoreForm gives req a body with its parsed form again. The caller must close that body.
func restoreForm(req *http.Request) {
	body := bufio.NewReader(req.Body)
	req.Body = io.NopCloser(body)
	if _, err := body.Peek(1); err == nil {
		return // the middleware has put the original back
	}
	mediaType, parameters, _ := mime.ParseMediaType(req.Header.Get("Content-Type"))
	if mediaType == typeEncodedForm {
		text := req.PostForm.Encode()
		req.Body = io.NopCloser(strings.NewReader(text))
		req.ContentLength = int64(len(text))
	} else if form := req.MultipartForm; form != nil {
		r, w := io.Pipe()
		go func() { w.CloseWithError(writeMultipart(w, form, parameters["boundary"])) }()
		req.Body = r
		req.ContentLength = -1
	}
}

func writeMultipart(to io.Writer, form *multipart.Form, boundary string) error {
	w := multipart.NewWriter(to)
	if err := w.SetBoundary(boundary); err != nil {
		return err
	}
	for name, values := range form.Value {
		for _, value := range values {
			if err := w.WriteField(name, value); err != nil {
				return err
			}
		}
	}
	for _, files := range form.File {
		for _, file := range files {
			if err := writeFile(w, file); err != nil {
				return err
			}
		}
	}
	return w.Close()
}

func writeFile(w *multipart.Writer, header *multipart.FileHeader) error {
	file, err := header.Open()
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	part, err := w.CreatePart(header.Header)
	if err != nil {
		return err
	}
	_, err = io.Copy(part, file)
	return err
}
