//! The steps of a decision in an environment without a verifier.

/// Implements the methods of `Environment` that only call a step, except `make_plan`.
macro_rules! direct_steps {
    () => {
        fn look_up_source(&self, state: &mut weir_limiter::PacketState) -> bool {
            weir_limiter::look_up_source(self, state)
        }

        fn find_origin(&self, packet: &weir_limiter::Packet) -> Option<weir_limiter::Origin> {
            weir_limiter::find_origin(self, packet)
        }

        fn charge_ahead(&self, rule: u32, now: u64, tokens: &mut weir_limiter::PrepaidTokens) {
            weir_limiter::charge_ahead(self, rule, now, tokens);
        }

        fn find_marked_plan(
            &self,
            generation: u64,
            first: u32,
            state: &mut weir_limiter::PacketState,
        ) -> u32 {
            weir_limiter::find_marked_plan(self, generation, first, state)
        }

        fn select_service(&self, generation: u64, state: &mut weir_limiter::PacketState) -> bool {
            weir_limiter::select_service(self, generation, state).is_some()
        }

        fn find_first_limits(&self, state: &mut weir_limiter::PacketState) -> bool {
            weir_limiter::find_first_limits(self, state)
        }

        fn count_matches(&self, state: &mut weir_limiter::PacketState) {
            weir_limiter::count_matches(self, state);
        }

        fn find_limits(&self, count: u32, state: &mut weir_limiter::PacketState) {
            self.repeat::<weir_limiter::FindNext>(count, state);
        }
    };
}
pub(super) use direct_steps;
