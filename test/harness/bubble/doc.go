// Package bubble makes testing/synctest work under the race detector. Tests only need to
// import it.
package bubble
