"""docs/start/san.md, on two emulated nodes that reach a LIO array over two fabrics."""
