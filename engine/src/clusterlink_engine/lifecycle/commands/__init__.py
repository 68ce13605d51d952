"""Commands of users. Each one checks the request and stores what the user wants."""
