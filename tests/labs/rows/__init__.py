"""The rows of `matrix-lab`, which imports every module below this package."""
