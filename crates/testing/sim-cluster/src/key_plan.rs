//! What a seed does with the keyring.

use clap::ValueEnum;
use sim_linux::Dice;

/// Gives the keys dice of their own, so that a seed draws the same world, faults and jobs with and without them.
const KEYS_SALT: u64 = 66 << 40;

/// Which seeds have shares.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SharesChoice {
    /// Most seeds.
    Drawn,
    /// Each seed ends with shares on: small clusters get unlock files, and upgrades are completed.
    Always,
    /// The operator neither asks for shares nor changes keys.
    Never,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct KeyPlan {
    pub(crate) uses_shares: bool,
    /// See [`SharesChoice::Always`].
    pub(crate) is_forced: bool,
    /// Whether the shares are on before the first fault, if the release and the holders allow that.
    pub(crate) begins_early: bool,
    pub(crate) has_unlock_file: bool,
    /// The chance that the operator changes keys between two other jobs.
    pub(crate) job_chance: f64,
    /// The chance that a machine is stopped at a step of a change.
    pub(crate) ambush_chance: f64,
    pub(crate) dice_seed: u64,
}

impl KeyPlan {
    /// The dice from which the sites of `seed` draw their plans.
    pub(crate) fn dice(seed: u64) -> Dice {
        Dice::new(seed ^ KEYS_SALT)
    }

    /// For machines with these numbers of `drives`.
    pub(crate) fn draw(choice: SharesChoice, drives: &[usize], dice: &Dice) -> Self {
        let dice = dice.split();
        let dice_seed = dice.any();
        let is_forced = choice == SharesChoice::Always;
        let is_drawn = dice.happens(0.8) && choice == SharesChoice::Drawn;
        if !is_drawn && !is_forced {
            return Self { dice_seed, ..Self::default() };
        }
        let holders: Vec<usize> = drives.iter().copied().filter(|count| *count > 0).collect();
        let needs_file = match holders[..] {
            [only] => only < 3,
            [first, second] => first.min(second) < 2,
            _ => false,
        };
        let draws_file = dice.happens(if needs_file { 0.85 } else { 0.2 });
        Self {
            uses_shares: true,
            is_forced,
            begins_early: dice.happens(0.5),
            has_unlock_file: draws_file || (needs_file && is_forced),
            job_chance: dice.one_of(&[0.0, 0.5, 0.9, 0.9]),
            ambush_chance: dice.one_of(&[0.0, 0.15, 0.5]),
            dice_seed,
        }
    }

    /// For the description of a seed.
    pub(crate) fn in_words(&self) -> &'static str {
        if self.has_unlock_file { "shares with --unlock-file" } else { "shares" }
    }
}
