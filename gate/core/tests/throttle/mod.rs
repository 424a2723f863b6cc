//! Seeded simulations of clients, gates with throttles, and one service.

mod calm;
mod departures;
mod faults;
mod overload;
mod records;
mod scenario;
mod simulation;
