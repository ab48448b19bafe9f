"""All knowledge of what earlier releases have stored. Only code that opens data imports this package."""
