"""What PyInstaller runs before the script of a frozen application."""
