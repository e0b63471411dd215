"""The page of `qctl console` in Chromium. The rows save the pictures of docs/operate/console."""
