// Package powerfs is a FUSE file system for tests. It can lose power, and it can be slow,
// hang, fail, be full, ignore syncs or damage files. Programs use it like any file system.
//
// The backing directory of a mount is its platter: it has everything that is durable.
// Programs see all writes at once, but powerfs keeps them in memory until a sync:
//
//   - Bytes and the size of a file become durable with its fsync or fdatasync, or with a
//     write to a file that was opened with O_SYNC or O_DSYNC.
//   - Creations, renames and removals in a directory become durable only with the fsync of
//     that directory. For a rename to another directory, the fsync of either directory is enough.
//
// PowerLoss drops everything that is in memory. With Torn, a random part of it reaches the
// platter first. The rules are those of memfs.FS, with which the record log is
// tested:
//
//   - A file has its old or its new size.
//   - Each written block of 4 KiB is new or old, or new up to a sector of 512 bytes and old
//     after it.
//   - A directory has the first few of its changes. A rename within a directory is never
//     split. After a rename to another directory, the file may be in both or in neither.
//     This is worse than on ext4, but file systems may do it.
//
// After PowerLoss, all operations fail with EIO until PowerOn. Files that were open fail for ever.
// To simulate the crash of a machine, call PowerLoss, kill the processes, call PowerOn, and start
// them again.
//
// A sync that fails because of Fail loses the data that it should have written. Readers can
// still see that data in the kernel's cache, and the next sync succeeds without it.
//
// The kernel's page cache works as usual, so MAP_SHARED, O_DIRECT and POSIX_FADV_DONTNEED do
// what programs expect. Reads never hang. The kernel implements flock. There
// are no links, device files or extended attributes. Times and modes are durable at once.
// Data that is never synced stays in memory.
//
// New serves a mount in this process. The process must not map files of its own mount,
// because a page fault would block the thread that has to serve it. Start serves a mount in
// another process, which Process controls. Killing that process is a power loss without Torn.
// Only a sync of a directory that was under way may be half done.
package powerfs
