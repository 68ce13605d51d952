"""What several commands share: parsing, calling an engine, and output."""
