//! The route of a request, and the head that its service gets.
