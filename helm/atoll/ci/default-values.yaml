# All defaults.
{}
