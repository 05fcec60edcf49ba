//! Texts of any length over a line.

use super::*;

#[tokio::test]
async fn texts_of_any_length_go_over_a_line() {
    let most = 5 * MESSAGE_MAX_BYTES;
    for len in [0, 1, MESSAGE_MAX_BYTES - 4, MESSAGE_MAX_BYTES - 3, 3 * MESSAGE_MAX_BYTES, most] {
        let (mut here, mut there) = Wire::pair();
        let text = Bytes::from((0..len).map(|n| n as u8).collect::<Vec<_>>());
        let said = text.clone();
        let saying = tokio::spawn(async move { say(&mut here, said).await });
        assert_eq!(hear(&mut there, most).await, Ok(Some(text)), "{len}");
        saying.await.expect("ends").expect("is taken");
        assert_eq!(hear(&mut there, most).await, Ok(None), "the other end has gone");
    }
}

#[tokio::test]
async fn what_is_no_text_is_refused() {
    let heard = async |messages: &[&'static [u8]]| {
        let (mut here, mut there) = Wire::pair();
        let messages = messages.to_vec();
        tokio::spawn(async move {
            for message in messages {
                let _ = here.send(Bytes::from_static(message)).await;
            }
        });
        hear(&mut there, 10).await
    };
    assert_eq!(heard(&[&[0, 0, 0, 2, 1], &[2]]).await, Ok(Some(Bytes::from_static(&[1, 2]))));
    for wrong in [
        &[&[0, 0][..]][..],
        &[&[0, 0, 0, 11, 1]],
        &[&[0, 0, 0, 1, 1, 2]],
        &[&[0, 0, 0, 3, 1], &[]],
        &[&[0, 0, 0, 3, 1], &[2, 3, 4]],
        &[&[0, 0, 0, 3, 1]],
    ] {
        assert!(heard(wrong).await.is_err(), "{wrong:?}");
    }
}
