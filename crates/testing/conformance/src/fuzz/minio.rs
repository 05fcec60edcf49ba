//! `xl.meta`, which lies on drives that another program has written.

use minio_drives::meta::{framed, parse};

/// An accepted object has parts that add up, whether the bytes are a file or the records inside one.
pub(super) fn minio_meta(data: &[u8]) {
    for file in [data, &framed(data)] {
        for facts in parse(file).into_iter().flatten().map(|record| record.facts) {
            let sum: u64 = facts.parts.iter().map(|(_, len)| len).sum();
            assert!(sum == facts.size || facts.unreadable.is_some(), "{facts:?}");
            assert!(facts.id == "null" || facts.id.len() == 36, "{facts:?}");
        }
    }
}

/// A file with an object in two parts and a delete marker, and its records alone.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let text = |it: &str| [&[0xa0 | it.len() as u8], it.as_bytes()].concat();
    let blob = |it: &[u8]| [&[0xc4, it.len() as u8], it].concat();
    let map = |all: &[(&str, Vec<u8>)]| {
        let entries = all.iter().flat_map(|(name, value)| [text(name), value.clone()].concat());
        Vec::from_iter([0x80 | all.len() as u8].into_iter().chain(entries))
    };
    let mut object = vec![("ID", blob(&[7; 16])), ("DDir", blob(&[8; 16]))];
    let numbers =
        [("MTime", 9), ("EcM", 2), ("EcN", 2), ("EcIndex", 1), ("EcBSize", 64), ("Size", 7)];
    object.extend(numbers.map(|(name, number)| (name, vec![number])));
    object.extend([("PartNums", vec![0x92, 1, 2]), ("PartSizes", vec![0x92, 3, 4])]);
    object.push(("EcDist", vec![0x94, 2, 3, 4, 1]));
    let checksum = blob(&[0xc8, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 3, 3, 3, 3]);
    object.extend([
        ("MetaSys", map(&[("x-minio-internal-crc", checksum)])),
        ("MetaUsr", map(&[("etag", text("a-2"))])),
    ]);
    let marker =
        map(&[("Type", vec![2]), ("DelObj", map(&[("ID", blob(&[0; 16])), ("MTime", vec![5])]))]);
    let records = [
        vec![3, 3, 2],
        blob(&[]),
        blob(&map(&[("Type", vec![1]), ("V2Obj", map(&object))])),
        blob(&[]),
        blob(&marker),
    ]
    .concat();
    let file = [framed(&records), vec![1], map(&[("null", blob(&[1; 36]))])].concat();
    assert_eq!(parse(&file).map(|all| all.len()), Ok(2));
    vec![records, file]
}
