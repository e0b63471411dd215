"""The harness for labs of whole machines. tests/labs/README.md shows how to write a row."""
