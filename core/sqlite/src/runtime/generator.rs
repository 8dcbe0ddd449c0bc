//! The seeded random number generator of replicated writes.

/// xoshiro256** by David Blackman and Sebastiano Vigna, its state filled by SplitMix64 as they
/// advise (<https://prng.di.unimi.it/>). Part of the replicated format: every version must draw the
/// same numbers from the same seed.
#[derive(Clone, Copy)]
pub(crate) struct Generator([u64; 4]);

impl Generator {
    pub(crate) fn from_seed(seed: u64) -> Self {
        let mut x = seed;
        let mut split_mix = || {
            x = x.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut z = x;
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            z ^ (z >> 31)
        };
        Generator([split_mix(), split_mix(), split_mix(), split_mix()])
    }

    pub(crate) fn next(&mut self) -> u64 {
        let s = &mut self.0;
        let result = s[1].wrapping_mul(5).rotate_left(7).wrapping_mul(9);
        let t = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= t;
        s[3] = s[3].rotate_left(45);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reference values of SplitMix64 for the seed 1234567, as published with the algorithm.
    #[test]
    fn seeding_follows_splitmix64() {
        let Generator(state) = Generator::from_seed(1_234_567);
        assert_eq!(
            state,
            [
                6_457_827_717_110_365_317,
                3_203_168_211_198_807_973,
                9_817_491_932_198_370_423,
                4_593_380_528_125_082_431
            ]
        );
    }

    /// The reference values of xoshiro256** for the state 1, 2, 3, 4.
    #[test]
    fn generator_follows_xoshiro256_star_star() {
        let mut generator = Generator([1, 2, 3, 4]);
        let drawn: Vec<u64> = (0..5).map(|_| generator.next()).collect();
        assert_eq!(
            drawn,
            [11_520, 0, 1_509_978_240, 1_215_971_899_390_074_240, 1_216_172_134_540_287_360]
        );
    }
}
