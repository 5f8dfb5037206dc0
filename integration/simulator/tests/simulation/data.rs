//! The data simulator's share of the tests: that no invariant is broken, that everything occurs, that rules out of force are
//! noticed, and that a seed means the same each time.

use simulator::data::{DataMutant, Options, noticed_where_known, run, run_many};

/// `make sim` runs 20,000.
const HISTORIES: u64 = 2_000;

fn threads() -> u64 {
    std::thread::available_parallelism().map_or(1, |n| u64::try_from(n.get()).unwrap_or(1))
}

#[test]
fn histories_break_no_invariant() {
    let sum = run_many(1..1 + HISTORIES, threads(), &Options::default());
    for failure in &sum.failures {
        println!(
            "seed {}: {}\n  cargo run --release -p simulator -- --data --seed {} --invariants {} --trace",
            failure.seed,
            failure.what,
            failure.seed,
            failure.kind.name()
        );
    }
    assert!(
        sum.broken.is_empty(),
        "{:?} of {} histories",
        sum.broken,
        sum.histories
    );
    let missing = sum.coverage.missing(HISTORIES);
    assert!(missing.is_empty(), "did not occur: {missing:?}");
}

/// Beyond those, and once broken: docs/FINDINGS.md says by what.
#[test]
fn rare_histories_stay_repaired() {
    for seed in [
        7_002_332, 7_015_191, 7_019_191, 7_023_493, 7_034_935, 7_038_765, 7_052_194, 7_084_927, 7_090_601,
        7_097_806, 7_100_934, 7_105_504, 7_109_331, 7_112_966, 8_004_201, 8_018_982, 7_025_000, 7_104_593,
        8_006_604, 8_049_178, 8_058_999, 8_052_511, 8_059_394, 9_035_208, 9_030_694, 3_022_190, 7_099_536,
        8_000_181, 7_032_804, 6_007_844, 9_049_501, 10_004_274, 10_052_181, 10_053_060, 1_256, 1_990, 14_747,
        19_402, 11_004_985, 11_008_685, 11_008_825, 11_009_063, 11_015_195, 11_016_739, 11_019_645,
        11_021_340, 11_059_716, 12_017_266, 12_018_174, 12_040_262, 12_045_776, 12_026_821, 13_032_844,
        13_034_071, 11_000_850, 13_038_103, 10_009_317, 11_021_963, 13_019_709, 14_026_302, 14_049_550,
        14_088_237, 14_088_475, 14_105_817, 14_021_134, 14_032_365, 14_049_051, 14_071_621, 14_074_013,
        14_021_066, 14_030_710, 14_086_488, 14_038_498, 14_087_116, 14_108_460, 11_027_986, 12_024_569,
        13_006_862, 13_017_668, 11_045_966, 9_038_755, 14_139_808, 12_024_500, 2_079_779, 14_166_661,
        14_182_641, 8_002_759, 11_025_323, 13_051_725, 14_107_479, 13_049_318, 14_051_968, 9_039_248,
        10_034_966, 9_000_854, 15_004_162, 15_018_966, 15_040_190, 26_301, 38_861, 51_412, 52_126, 61_801,
        76_249, 79_015, 126_569, 167_676, 170_573, 172_387, 180_624, 189_793, 189_871, 190_777, 212_022,
        217_305, 218_126, 222_789, 233_759, 235_124, 271_963, 309_446, 328_606, 348_052, 360_443, 367_152,
        391_542, 391_920, 396_046, 405_476, 420_737, 456_863, 496_149, 501_442, 519_229, 579_289, 602_237,
        613_468, 616_006, 625_664, 650_486, 653_336, 655_446, 680_007, 680_970, 702_742, 717_825, 737_605,
        753_944, 754_676, 790_075, 804_118, 816_747, 881_702, 894_591, 897_442, 929_253, 962_350, 967_019,
        973_862, 15_021_666, 15_026_807, 16_014_347, 16_021_748, 16_049_233, 165_432, 16_056_219, 16_077_415,
        16_083_453, 16_093_228, 16_099_193, 16_125_523, 16_132_469, 16_143_340, 16_155_713, 16_182_886,
        16_187_293, 176_036, 188_433, 265_120, 405_031, 644_427, 696_232, 20_022_499, 23_091, 23_336,
        273_023, 285_862,
    ] {
        let failures = run(seed, &[], &Options::default()).failures;
        assert!(failures.is_empty(), "{failures:?}");
    }
}

/// Histories, and a variation of each, that broke when the history itself had been repaired.
#[test]
fn variations_stay_repaired() {
    for (seed, variation) in [
        (273_023, 32),
        (881_702, 1),
        (894_591, 13),
        (7_097_806, 1),
        (8_002_759, 30),
        (9_000_854, 1),
        (9_038_755, 10),
        (12_040_262, 3),
        (14_166_661, 11),
        (14_182_641, 6),
        (15_018_966, 19),
        (15_026_807, 9),
        (16_155_713, 94),
        (16_187_293, 14),
    ] {
        let options = Options {
            variation,
            ..Options::default()
        };
        let failures = run(seed, &[], &options).failures;
        assert!(failures.is_empty(), "--variation {variation}: {failures:?}");
    }
}

#[test]
fn rules_out_of_force_are_noticed() {
    let mut unnoticed = Vec::new();
    for (name, mutant) in DataMutant::all() {
        match noticed_where_known(mutant) {
            Some((median, _)) => println!("{name:22} in {median} variations on the median"),
            None => unnoticed.push(name),
        }
    }
    assert!(unnoticed.is_empty(), "{unnoticed:?}");
}

#[test]
fn a_seed_is_one_history() {
    let all = Options::default();
    for seed in 1..30 {
        let (one, other) = (run(seed, &[], &all), run(seed, &[], &all));
        assert_eq!((one.digest, one.failures), (other.digest, other.failures));
    }
}
