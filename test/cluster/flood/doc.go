// Package flood attacks the program's API without a secret key, and measures its memory and the
// latency of well-behaved clients. `make test-long IN=./test/cluster/flood` runs the long form. The tests need Linux.
package flood
