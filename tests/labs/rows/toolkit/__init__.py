"""The procedures of docs/toolkit/ and of the crates' documents, with their own commands."""
